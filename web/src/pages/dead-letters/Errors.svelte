<script lang="ts">
  import type { ErrorSignatures } from '../../api/dead-letters';
  import { count } from '../../lib/format';
  import { route } from '../../lib/route.svelte';
  import Card from '../../ui/Card.svelte';
  import Meter from '../../ui/Meter.svelte';
  import Table from '../../ui/Table.svelte';

  let { errors }: { errors: ErrorSignatures } = $props();

  const COLUMNS = [{ title: 'Error' }, { title: 'Share' }, { title: 'Count', numeric: true }];
  const among = $derived(errors.sample < errors.rowsNow ? `Among the newest ${count(errors.sample)}. ` : '');
</script>

<Card title="Most frequent errors" note="{among}Select one to list its messages." flush>
  <Table rows={errors.signatures} columns={COLUMNS} key={(row) => row.text}>
    {#snippet cells({ text, n, share })}
      <td class="wide"><a href={route.with({ error: text, offset: '' })} title={text}>{text}</a></td>
      <td><Meter {share} text="{count(share * 100)}%" tone="warn" /></td>
      <td class="numeric">{count(n)}</td>
    {/snippet}
  </Table>
</Card>
