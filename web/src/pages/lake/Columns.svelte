<script lang="ts">
  import { getColumns } from '../../api/lake';
  import { count } from '../../lib/format';
  import { poll, SLOW_MS } from '../../lib/poll.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Table from '../../ui/Table.svelte';
  import SuggestedColumns from './SuggestedColumns.svelte';

  let { queue }: { queue: string } = $props();

  const COLUMNS = [
    { title: 'Name' },
    { title: 'Type' },
    { title: 'Pointer' },
    { title: 'Misfits', numeric: true },
  ];
  const typed = poll((signal) => getColumns(signal, queue), SLOW_MS);
  let suggestions = $state<SuggestedColumns>();
</script>

<Card
  title="Typed columns"
  note="A misfit is a value that could not be converted, and is stored as NULL"
  flush
>
  {#snippet actions()}
    {#if session.may('configure', { queue })}
      <Action label="Add columns" title="Add typed columns to {queue}" run={(form) => suggestions!.add(form)}>
        <SuggestedColumns {queue} bind:this={suggestions} />
      </Action>
    {/if}
  {/snippet}
  <Loaded from={typed}>
    {#snippet children({ columns, misfits })}
      <Table rows={columns} columns={COLUMNS} key={(column) => column.name} pageRows={16}>
        {#snippet cells({ name, type, unit, pointer })}
          {const misfit = $derived(Object.hasOwn(misfits, name) ? misfits[name] : 0)}
          <td>{name}</td>
          <td>{type}{unit && ` from ${unit}`}</td>
          <td title={pointer}>{pointer || '(the whole payload)'}</td>
          <td class={['numeric', misfit && 'warn toned']}>{count(misfit)}</td>
        {/snippet}
        {#snippet empty()}<Empty title="No typed columns">
            Every row has partition, offset, transaction_id, ts and payload.
          </Empty>{/snippet}
      </Table>
    {/snippet}
  </Loaded>
</Card>
