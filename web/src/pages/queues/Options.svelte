<script lang="ts">
  import { configureQueue, type Queue, type QueueOptions } from '../../api/queues';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Alert from '../../ui/Alert.svelte';
  import Card from '../../ui/Card.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Field from '../../ui/Field.svelte';
  import { SECTIONS } from './options';

  let { queue }: { queue: Queue } = $props();

  // Only edited options are sent, so that a change that someone else makes meanwhile is kept.
  let edits = $state<QueueOptions>({});
  const stored = $derived<QueueOptions>({
    ...queue.options,
    namespace: queue.namespace ?? '',
    task: queue.task ?? '',
  });
  const values = $derived({ ...stored, ...edits });
  const edited = $derived(
    Object.values(SECTIONS)
      .flat()
      .filter(({ name }) => values[name] !== stored[name]),
  );

  const shown = (value: unknown) => (value === null ? '(default)' : JSON.stringify(value));

  async function save() {
    await configureQueue(
      queue.name,
      Object.fromEntries(edited.map(({ name }) => [name, values[name] ?? null])),
    );
    edits = {};
    return `Saved the options of ${queue.name}.`;
  }
</script>

<Card title="Options">
  {#snippet actions()}
    {#if session.can.configure}
      <button disabled={!edited.length} onclick={() => (edits = {})}>Discard</button>
      <Action
        label="Save"
        title="Change the options of {queue.name}?"
        kind="solid"
        disabled={!edited.length}
        run={save}
      >
        <Facts
          facts={Object.fromEntries(
            edited.map(({ name }) => [name, `${shown(stored[name])} → ${shown(values[name])}`]),
          )}
        />
        {#if edited.some((option) => option.deletes)}
          <Alert tone="warn">
            Retention applies to the messages that are already stored, and can delete them at once.
          </Alert>
        {/if}
      </Action>
    {/if}
  {/snippet}
  {#each Object.entries(SECTIONS) as [section, options] (section)}
    <fieldset disabled={!session.can.configure}>
      <legend>{section}</legend>
      <div class="fields">
        {#each options as { name, type, hint } (name)}
          <Field label={name} {hint}>
            {#if type === 'boolean'}
              <select bind:value={() => values[name], (value) => (edits[name] = value ?? null)}>
                <option value={true}>On</option>
                <option value={false}>Off</option>
              </select>
            {:else}
              <input
                {type}
                step="any"
                bind:value={() => values[name], (value) => (edits[name] = value ?? null)}
              />
            {/if}
          </Field>
        {/each}
      </div>
    </fieldset>
  {/each}
</Card>

<style>
  legend {
    width: 100%;
    padding-top: 12px;
    border-top: 1px solid var(--line);
  }
</style>
