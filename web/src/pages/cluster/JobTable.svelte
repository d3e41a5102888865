<script lang="ts">
  import type { Job } from '../../api/cluster';
  import { count, time, UNKNOWN } from '../../lib/format';
  import Badge from '../../ui/Badge.svelte';
  import Table from '../../ui/Table.svelte';

  let { jobs }: { jobs: Job[] } = $props();

  const COLUMNS = [
    { title: 'Job' },
    { title: 'State' },
    { title: 'Last run' },
    { title: 'CPU time', numeric: true, sortBy: (job: Job) => job.cpuMs },
    { title: 'Errors', numeric: true, sortBy: (job: Job) => job.errors },
    { title: 'Last error' },
  ];
  const hasGroups = $derived(jobs.some((job) => job.group > 0));
</script>

<Table rows={jobs} columns={COLUMNS} key={(job) => `${job.group}/${job.name}`}>
  {#snippet cells(job)}
    <td>
      <strong>{job.name}</strong>
      {#if hasGroups}<span class="muted">group {job.group}</span>{/if}
      {#if job.leaderOnly}<span class="muted">(on the leader)</span>{/if}
    </td>
    <td><Badge text={job.active ? 'active' : 'inactive'} tone={job.active ? 'good' : 'neutral'} /></td>
    <td>{time(job.lastRunAt)}</td>
    <td class="numeric">{count(job.cpuMs)} ms</td>
    <td class="numeric">{count(job.errors)}</td>
    <td>
      {job.lastError ?? UNKNOWN}
      {#if job.lastErrorAt}<span class="muted">{time(job.lastErrorAt)}</span>{/if}
    </td>
  {/snippet}
</Table>
