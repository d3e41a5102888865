<script lang="ts">
  import {
    acknowledgeAlarms,
    deleteConnector,
    resyncConnector,
    setConnectorEnabled,
    type Connector,
  } from '../../api/connectors';
  import { plural } from '../../lib/format';
  import { href, route } from '../../lib/route.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';
  import { isEnabled, isRestored, queuesOf } from './status';

  let { connector }: { connector: Connector } = $props();

  const { name, source, sink, deleting, status } = $derived(connector);
  // A connector acts for whoever changes it, so the caller must be allowed to do what it does.
  const needed = $derived([
    ...(source?.tables.flatMap(queuesOf).map((queue) => ({ op: 'produce', queue })) ?? []),
    ...(sink ? [{ op: 'consume', queue: sink.queue, group: sink.consumerGroup }] : []),
  ]);
  const allowed = $derived(
    session.can.remove && needed.every((check) => session.rights?.allows(check) ?? true),
  );

  async function setEnabled(enabled: boolean) {
    await setConnectorEnabled(name, enabled);
    return `${enabled ? 'Enabled' : 'Disabled'} ${name}.`;
  }

  async function resync(form: FormData) {
    const table = String(form.get('table') ?? '') || undefined;
    await resyncConnector(name, table);
    return `Began a resync of ${table ?? name}.`;
  }

  async function acknowledge() {
    const { acknowledged } = await acknowledgeAlarms(name);
    return `Acknowledged ${plural(acknowledged.length, 'alarm')}.`;
  }

  async function remove(form: FormData) {
    const [pending, done] = [`${name} goes once its slot is dropped.`, `Deleted ${name}.`];
    const result = await deleteConnector(name, form.has('keepSlot'));
    route.go(href('connectors'));
    return result.deleting ? pending : done;
  }
</script>

{#if allowed && status.alarms.length}
  <Action label="Acknowledge" title="Acknowledge the alarms of {name}?" kind="solid" run={acknowledge}>
    <p>They are no longer shown. This repairs nothing, so first do what they ask for.</p>
  </Action>
{/if}
{#if allowed && !deleting}
  {#if isEnabled(connector)}
    <Action label="Disable" title="Disable {name}?" run={() => setEnabled(false)}>
      <p>It stops and keeps its position.</p>
      {#if source}<p>
          Until it is enabled or deleted, the database keeps all WAL, which fills its disk.
        </p>{/if}
    </Action>
  {:else}
    <Action label="Enable" title="Enable {name}?" kind="solid" run={() => setEnabled(true)}>
      <p>It connects and continues from its position.</p>
      {#if isRestored(connector)}
        <p>This broker was restored. Go on only if the original is stopped for good.</p>
      {/if}
    </Action>
  {/if}
  {#if source}
    <Action label="Resync" title="Resync {name}?" kind="danger" confirmWith={name} run={resync}>
      <p>
        The source pushes every row again, and then a marker which says that all other rows are gone. For the
        whole source, it also discards its position and makes a new slot.
      </p>
      <Field label="What to copy">
        <select name="table">
          <option value="">The whole source</option>
          {#each source.tables.filter(({ outbox }) => !outbox) as { table } (table)}
            <option value={table}>{table}</option>
          {/each}
        </select>
      </Field>
    </Action>
  {/if}
{/if}
{#if allowed}
  <Action label="Delete" title="Delete {name}?" kind="danger" confirmWith={name} run={remove}>
    <p>
      Queues, messages and tables stay. {#if source}The slot {source.slot} is dropped.{/if}
    </p>
    {#if source}
      <label>
        <input type="checkbox" name="keepSlot" />
        Leave the slot in the database, where it keeps all WAL until someone reads or drops it
      </label>
    {/if}
  </Action>
{/if}
