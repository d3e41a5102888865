<script lang="ts">
  import { untrack } from 'svelte';
  import { cancelRedrive, getRedrives, type Redrive } from '../../api/redrives';
  import { count, groupName, plural, time } from '../../lib/format';
  import { poll, refreshAll, SLOW_MS } from '../../lib/poll.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Badge from '../../ui/Badge.svelte';
  import Card from '../../ui/Card.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Meter from '../../ui/Meter.svelte';
  import Table from '../../ui/Table.svelte';

  let { queue }: { queue: string } = $props();

  const RUNNING_MS = 1000;
  const STATES = {
    running: { text: 'Running', tone: 'accent' },
    completed: { text: 'Completed', tone: 'good' },
    cancelled: { text: 'Stopped', tone: 'neutral' },
  } as const;
  const COLUMNS = [
    { title: 'Started' },
    { title: 'Dead letters' },
    { title: 'Per second', numeric: true },
    { title: 'Status' },
    { title: 'Progress' },
    { title: '' },
  ];

  const isRunning = (job: Redrive) => job.state === 'running';
  const jobs = poll(
    (signal) => getRedrives(signal, queue),
    (loaded) => (loaded?.some(isRunning) ? RUNNING_MS : SLOW_MS),
  );

  // The page's lists reload rarely, and would still show what a redrive has removed.
  const endedIds = $derived(jobs.data?.flatMap((job) => (isRunning(job) ? [] : job.id)).join());
  let endedBefore: string | undefined;
  $effect(() => {
    if (endedBefore !== undefined) untrack(refreshAll);
    endedBefore = endedIds;
  });

  function filterOf({ idCount, consumerGroup, partition, error, signature, from, to }: Redrive): string {
    const parts = [
      idCount && `${count(idCount)} selected`,
      consumerGroup && `group ${groupName(consumerGroup)}`,
      partition && `partition ${partition}`,
      signature && `error “${signature}”`,
      error && `error contains “${error}”`,
      from && `from ${time(from)}`,
      to && `until ${time(to)}`,
    ];
    return parts.filter(Boolean).join(', ') || 'all';
  }

  const stop = async (id: string) =>
    `Stopped after ${plural((await cancelRedrive(id)).redriven, 'dead letter')}.`;
</script>

<Loaded from={jobs}>
  {#snippet children(rows)}
    {#if rows.length}
      <Card title="Redrives" note="They continue when you close this page." flush>
        <Table {rows} columns={COLUMNS} key={(job) => job.id} pageRows={5}>
          {#snippet cells(job)}
            <td>{time(job.createdAt)}</td>
            <td class="wide" title={filterOf(job)}>{filterOf(job)}</td>
            <td class="numeric">{count(job.rate)}</td>
            <td><Badge {...STATES[job.state]} /></td>
            <td>
              <Meter
                share={job.total ? job.redriven / job.total : 1}
                text="{count(job.redriven)} of {count(job.total)}"
                tone={STATES[job.state].tone}
              />
            </td>
            <td class="numeric">
              {#if isRunning(job) && session.may('configure', { queue })}
                <Action label="Stop" title="Stop this redrive?" run={() => stop(job.id)}>
                  <p>What it has redriven is still delivered. The rest remain dead letters.</p>
                </Action>
              {/if}
            </td>
          {/snippet}
        </Table>
      </Card>
    {/if}
  {/snippet}
</Loaded>
