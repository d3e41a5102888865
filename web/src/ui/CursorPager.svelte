<!-- Pages through the broker's results with the `after` parameter. -->
<script lang="ts">
  import { route } from '../lib/route.svelte';
  import Pager from './Pager.svelte';

  let { next }: { next: string | number | null } = $props();
</script>

<Pager
  backLabel="First"
  back={route.param('after') !== '' && (() => route.update({ after: '' }))}
  next={next !== null && (() => route.update({ after: next ?? '' }))}
/>
