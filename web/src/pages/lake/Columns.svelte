<script lang="ts">
  import type { TypedColumns } from '../../api/lake';
  import { count } from '../../lib/format';
  import type { Polled } from '../../lib/poll.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Badge from '../../ui/Badge.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Table from '../../ui/Table.svelte';
  import { schemaRows, splitName } from './schema';
  import SuggestedColumns from './SuggestedColumns.svelte';

  let { queue, typed }: { queue: string; typed: Polled<TypedColumns | undefined> } = $props();

  const COLUMNS = [
    { title: 'Name' },
    { title: 'Type' },
    { title: 'Type from' },
    { title: 'Pointer' },
    { title: 'Misfits', numeric: true },
  ];
  const SOURCES = { values: 'Values', schema: 'Schema', declaration: 'Declaration' };
  let suggestions = $state<SuggestedColumns>();
</script>

<Card
  title="Typed columns"
  note="A misfit is a value that could not be converted, and is stored as NULL"
  flush
>
  {#snippet actions()}
    {#if typed.data && !typed.data.automatic && session.may('configure', { queue })}
      <Action label="Add columns" title="Add typed columns to {queue}" run={(form) => suggestions!.add(form)}>
        <SuggestedColumns {queue} bind:this={suggestions} />
      </Action>
    {/if}
  {/snippet}
  <Loaded from={typed}>
    {#snippet children(loaded)}
      <div class="summary">
        <Facts
          facts={{
            Mode: loaded.automatic ? 'Automatic: each new field gets a column' : 'Manual',
            Ignored: loaded.ignored?.join(', ') || undefined,
            'Rows with a value that has no column': loaded.unplacedRows
              ? count(loaded.unplacedRows)
              : undefined,
          }}
        />
      </div>
      <Table rows={schemaRows(loaded)} columns={COLUMNS} key={(column) => column.name} pageRows={32}>
        {#snippet cells({ name, depth, type, unit, source, pointer, misfits, replaces })}
          {const { parent, own } = $derived(splitName(name))}
          <td title={name}>
            <span class="name" style:--depth={depth}>
              {#if parent}<span class="visually-hidden">{parent}.</span>{/if}{own}
            </span>
          </td>
          <td>
            {type}{unit && ` from ${unit}`}
            {#if replaces}<Badge tone="warn" text="Will replace {splitName(replaces).own}" />{/if}
          </td>
          <td>{SOURCES[source]}</td>
          <td title={pointer}>{pointer || '(the whole payload)'}</td>
          <td class={['numeric', misfits && 'warn toned']}>{count(misfits)}</td>
        {/snippet}
        {#snippet empty()}<Empty title="No typed columns">
            Every row has partition, offset, transaction_id, ts and payload.
          </Empty>{/snippet}
      </Table>
    {/snippet}
  </Loaded>
</Card>

<style>
  .summary {
    padding: 0 var(--gap) var(--gap);
  }

  .name {
    margin-left: calc(var(--depth) * 16px);
  }

  /* On a phone, a long name must wrap within its cell. */
  @media (width < 600px) {
    td :global(span) {
      white-space: normal;
    }
  }
</style>
