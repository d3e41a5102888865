<!-- Pages through the broker's results with the `offset` parameter. -->
<script lang="ts">
  import { count } from '../lib/format';
  import { route } from '../lib/route.svelte';
  import Pager from './Pager.svelte';

  type Props = { limit: number; shown: number; total?: number; endedEarly?: boolean };
  let { limit, shown, total, endedEarly = false }: Props = $props();

  const offset = $derived(route.number('offset'));
  const more = $derived(total === undefined ? shown === limit || endedEarly : offset + shown < total);
</script>

<Pager
  text={shown ? `${count(offset + 1)}–${count(offset + shown)}${total ? ` of ${count(total)}` : ''}` : ''}
  back={offset > 0 && (() => route.update({ offset: Math.max(offset - limit, 0) || '' }))}
  next={more && (() => route.update({ offset: offset + shown }))}
/>
