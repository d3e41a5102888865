<script lang="ts">
  import { SvelteSet } from 'svelte/reactivity';
  import {
    getDeadLetters,
    getErrorSignatures,
    purgeDeadLetters,
    type DeadLetter as Row,
  } from '../../api/dead-letters';
  import { count, excerpt, groupName, plural, time, UNKNOWN } from '../../lib/format';
  import { poll, SLOW_MS } from '../../lib/poll.svelte';
  import { href, route } from '../../lib/route.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import OffsetPager from '../../ui/OffsetPager.svelte';
  import Page from '../../ui/Page.svelte';
  import Table from '../../ui/Table.svelte';
  import DeadLetter from './DeadLetter.svelte';
  import Errors from './Errors.svelte';
  import Redrive from './Redrive.svelte';
  import Redrives from './Redrives.svelte';

  let { queue }: { queue: string } = $props();

  const LIMIT = 50;
  const COLUMNS = [
    { title: 'Failed' },
    { title: 'Error' },
    { title: 'Group' },
    { title: 'Partition' },
    { title: 'Retries', numeric: true },
  ];

  const signature = $derived(route.param('error'));
  const errors = poll((signal) => getErrorSignatures(signal, queue), SLOW_MS);
  const page = poll(
    (signal) => getDeadLetters(signal, { queue, signature, offset: route.number('offset'), limit: LIMIT }),
    SLOW_MS,
  );

  let opened = $state.raw<Row>();
  const checked = new SvelteSet<string>();
  const shownIds = $derived(page.data?.messages.map(({ id }) => id) ?? []);
  const selected = $derived(shownIds.filter((id) => checked.has(id)));

  function check(ids: string[], on: boolean) {
    for (const id of ids) checked[on ? 'add' : 'delete'](id);
  }

  async function purge() {
    await purgeDeadLetters(queue);
    return `Purged the dead letters of ${queue}.`;
  }
</script>

<Page title={queue} parent={{ title: 'Dead letters', href: href('dead-letters') }}>
  {#snippet actions()}
    <a href={href('queues', { queue })}>Show the queue</a>
    {#if session.may('remove', { queue }) && errors.data?.rowsNow}
      <Action
        label="Purge"
        title="Purge the dead letters of {queue}?"
        kind="danger"
        confirmWith={queue}
        run={purge}
      >
        <p>
          This deletes {plural(errors.data.rowsNow, 'dead letter')}, whatever their error. It cannot be
          undone.
        </p>
      </Action>
    {/if}
    {#if session.may('configure', { queue }) && errors.data?.rowsNow}<Redrive
        label={signature ? 'Redrive this error' : 'Redrive all'}
        {queue}
        {signature}
      />{/if}
  {/snippet}
  <Redrives {queue} />
  <Loaded from={errors}>
    {#snippet children(loaded)}{#if loaded.rowsNow}<Errors errors={loaded} />{/if}{/snippet}
  </Loaded>
  <Card title="Messages" note={signature ? `With the error “${signature}”` : 'Newest first'} flush>
    {#snippet actions()}
      {#if signature}<a href={route.with({ error: '', offset: '' })}>Show all</a>{/if}
      {#if session.may('configure', { queue }) && shownIds.length}
        {const all = $derived(selected.length === shownIds.length)}
        <button onclick={() => check(shownIds, !all)}>{all ? 'Select none' : 'Select page'}</button>
        {#if selected.length}<Redrive
            label="Redrive selected"
            {queue}
            ids={selected}
            onstarted={() => checked.clear()}
          />{/if}
      {/if}
    {/snippet}
    <Loaded from={page}>
      {#snippet children({ messages, total })}
        <Table rows={messages} columns={COLUMNS} key={(row) => row.id}>
          {#snippet cells(row)}
            <td>
              {#if session.may('configure', { queue })}
                <input
                  type="checkbox"
                  aria-label="Select {row.transactionId}"
                  bind:checked={() => checked.has(row.id), (on) => check([row.id], on)}
                />
              {/if}
              <button class="link" onclick={() => (opened = row)}>{time(row.failedAt)}</button>
            </td>
            <td class="wide">{excerpt(row.errorMessage) || UNKNOWN}</td>
            <td>{groupName(row.consumerGroup)}</td>
            <td>
              {#if row.partition}<a href={href('partition', { queue, partition: row.partition })}>
                  {row.partition}
                </a>{:else}{UNKNOWN}{/if}
            </td>
            <td class="numeric">{count(row.retryCount)}</td>
          {/snippet}
          {#snippet empty()}<Empty title="No dead letters" />{/snippet}
        </Table>
        <OffsetPager limit={LIMIT} shown={messages.length} {total} />
      {/snippet}
    </Loaded>
  </Card>
</Page>

{#if opened}<DeadLetter {queue} deadLetter={opened} onclose={() => (opened = undefined)} />{/if}

<style>
  input[type='checkbox'] {
    margin-right: 10px;
  }
</style>
