<script lang="ts">
  import { acknowledgeLoss, setLatest, turnOffLatest, type LakeQueue, type LatestKey } from '../../api/lake';
  import { bytes, count, duration, plural, time } from '../../lib/format';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Alert from '../../ui/Alert.svelte';
  import Card from '../../ui/Card.svelte';
  import Code from '../../ui/Code.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Field from '../../ui/Field.svelte';
  import DeleteMessages from '../queues/DeleteMessages.svelte';
  import { latestStatusOf } from './status';

  let { queue, query }: { queue: LakeQueue; query?: string } = $props();

  const KEY_TITLES = {
    partition: 'The partition',
    key: "The message's key",
    pointers: 'Fields of the payload',
    source: "The key of the source's table",
  };
  const { name, latest, maintenance } = $derived(queue);
  let kind = $state<keyof typeof KEY_TITLES>('partition');
  let pointers = $state('');

  const titleOf = (key: LatestKey) => (Array.isArray(key) ? key.join(', ') : KEY_TITLES[key]);

  async function turnOn() {
    await setLatest(name, kind === 'pointers' ? pointers.split('\n').filter(Boolean) : kind);
    return `Building the latest table of ${name} in the background.`;
  }

  async function rebuild(key: LatestKey, force: boolean) {
    await setLatest(name, key, { rebuild: true, force });
    return `Rebuilding the latest table of ${name} in the background.`;
  }

  const turnOff = () => turnOffLatest(name).then(() => `Turned off the latest table of ${name}.`);
  const accept = () => acknowledgeLoss(name).then(() => `Accepted the missing messages of ${name}.`);
</script>

<Card title="Latest table" note="One row for each key">
  {#snippet actions()}
    {#if maintenance && session.may('remove', { queue: name })}
      {#if latest}
        {const { key, phase, healthy } = $derived(latest)}
        {#if !healthy && (phase === 'waiting' || phase === 'building')}
          <Action label="Accept missing messages" title="Publish {name} without them?" run={accept}>
            <p>Rows whose last change is missing stay wrong until they change again.</p>
          </Action>
        {/if}
        <DeleteMessages
          label="Rebuild"
          title="Rebuild the latest table of {name}?"
          confirmWith={name}
          run={(force) => rebuild(key, force)}
          refusal="table_conflict"
          override="Rebuild it anyway"
        >
          <p>
            Its rows are replaced by those that the queue's table gives. Readers keep them until that is done.
          </p>
        </DeleteMessages>
        <Action
          label="Turn off"
          title="Turn off the latest table of {name}?"
          kind="danger"
          confirmWith={name}
          run={turnOff}
        >
          <p>
            It leaves the catalog, and its files are deleted after the grace period. The queue's table stays.
          </p>
        </Action>
      {:else}
        <Action
          label="Turn on"
          title="Keep a latest table of {name}"
          run={turnOn}
          onopen={() => (kind = queue.messageColumns ? 'key' : 'partition')}
        >
          <Field label="Key">
            <select bind:value={kind}>
              {#each Object.entries(KEY_TITLES) as [value, title] (value)}<option {value}>
                  {title}
                </option>{/each}
            </select>
          </Field>
          {#if kind === 'pointers'}
            <Field label="JSON pointers" hint="One on each line, such as /customer/id">
              <textarea required rows="3" bind:value={pointers}></textarea>
            </Field>
          {/if}
        </Action>
      {/if}
    {/if}
  {/snippet}
  {#if latest}
    {#if !latest.healthy}<Alert>{latest.reason}</Alert>{/if}
    {#if latest.keyless > 0}
      <Alert tone="warn">The table leaves out {plural(latest.keyless, 'message')} without the key.</Alert>
    {/if}
    <Facts
      facts={{
        Status: latestStatusOf(latest).text,
        Reason: latest.healthy ? latest.reason : undefined,
        Key: titleOf(latest.key),
        ...(latest.metadata && {
          'Complete through': `${time(latest.completeThrough)} (${duration(latest.lagSeconds)} ago)`,
          Rows: `${count(latest.rows)} in ${plural(latest.files, 'file')} (${bytes(latest.bytes)})`,
        }),
        'Expected interval': latest.intervalSeconds
          ? duration(Math.max(1, latest.intervalSeconds))
          : undefined,
      }}
    />
    {#if latest.metadata && query}<Code label="DuckDB" text={query} />{/if}
  {:else}
    <p>
      Off. The broker can keep a second table, with the last row of each key that exists.
      {#if !maintenance}It needs maintenance.{/if}
    </p>
  {/if}
</Card>
