<!-- A table cell with the age of the oldest unconsumed message. -->
<script lang="ts">
  import type { Backlog } from '../../api/queues';
  import { duration, UNKNOWN } from '../../lib/format';
  import { isLagging } from '../../lib/queues';

  let { backlog }: { backlog: Backlog | null } = $props();
</script>

<td class={['numeric', backlog && isLagging(backlog) && 'warn toned']}>
  {backlog?.partitionsPending ? duration(backlog.lagSeconds) : UNKNOWN}
</td>
