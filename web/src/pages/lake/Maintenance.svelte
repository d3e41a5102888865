<script lang="ts">
  import { dropTable, maintainTable, setRetention, type LakeQueue } from '../../api/lake';
  import { bytes, count, duration, plural, time } from '../../lib/format';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Alert from '../../ui/Alert.svelte';
  import Card from '../../ui/Card.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Field from '../../ui/Field.svelte';

  let { queue }: { queue: LakeQueue } = $props();

  const DAY_SECONDS = 86_400;
  const { name, maintenance, contents, retentionSeconds } = $derived(queue);
  const missing = $derived(contents?.missingFiles ?? []);
  let days = $state(0);
  const seconds = $derived(days > 0 ? Math.max(1, Math.round(days * DAY_SECONDS)) : 0);
  const shortens = $derived(seconds > 0 && seconds < (retentionSeconds || Infinity));

  const retain = () => setRetention(name, seconds).then(() => `Set the retention of the table ${name}.`);
  const compact = () => maintainTable(name, 'compact').then(() => `Compacting ${name} in the background.`);
  const repair = () => maintainTable(name, 'repair').then(() => `Repairing ${name} in the background.`);
  const drop = () => dropTable(name).then(() => `Dropping the table ${name} in the background.`);
</script>

<Card title="Maintenance" note="Compaction, expiry and deletion">
  {#snippet actions()}
    {#if maintenance && session.may('remove', { queue: name })}
      <Action label="Compact" title="Compact {name} now?" run={compact}>
        <p>This also merges the small files of the current hour or day. The rows do not change.</p>
      </Action>
      <Action
        label="Set retention"
        title="Set the retention of the table {name}"
        run={retain}
        confirmWith={name}
        onopen={() => (days = retentionSeconds / DAY_SECONDS)}
      >
        <Field label="Days" hint="0 keeps rows for ever">
          <input type="number" required min="0" step="any" bind:value={days} />
        </Field>
        {#if shortens}<Alert tone="warn">
            Rows older than {duration(seconds)} will be deleted. This cannot be undone.
          </Alert>{/if}
      </Action>
      {#if missing.length}
        <Action
          label="Repair"
          title="Remove the missing files from {name}?"
          kind="danger"
          confirmWith={name}
          run={repair}
        >
          <p>
            Queries work again, without the rows of those files. If you can restore the files, do that
            instead.
          </p>
        </Action>
      {/if}
      {#if queue.state === 'missing'}
        <Action label="Drop table" title="Drop the table {name}?" kind="danger" confirmWith={name} run={drop}>
          <p>Its files are deleted after the grace period. This cannot be undone.</p>
        </Action>
      {/if}
    {/if}
  {/snippet}
  {#if missing.length}
    <Alert>
      The bucket lacks at least {plural(missing.length, 'file')} of the table, so queries can fail. The first is
      {missing[0]}
    </Alert>
  {/if}
  {#if maintenance}
    {const { lastWindow, sweptWindow, expiredBefore, error } = $derived(maintenance)}
    {#if error}<Alert>{error}</Alert>{/if}
    <Facts
      facts={{
        Status: maintenance.running ? 'Running' : 'Idle',
        Retention: retentionSeconds ? duration(retentionSeconds) : 'For ever',
        'Expired before': expiredBefore && time(expiredBefore),
        'Last change': lastWindow ? `Window ${count(lastWindow)}` : 'None yet',
        'Old files deleted': sweptWindow ? `Through window ${count(sweptWindow)}` : 'None yet',
        'Done by the owner': `${plural(maintenance.filesRemoved, 'file')} removed, ${count(maintenance.filesWritten)} written (${bytes(maintenance.bytesWritten)}), ${plural(maintenance.objectsDeleted, 'object')} deleted`,
      }}
    />
  {:else}
    <p>
      Off. The broker deletes no object, and erasures do not reach the lake. To turn it on, set <code>
        QUEEN_S3_MAINTENANCE=true
      </code>, or <code>maintenance</code> in a tenant's sink. It needs the Iceberg table.
    </p>
  {/if}
</Card>
