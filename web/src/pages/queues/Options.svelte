<!-- The form for the options of a queue, or for the limits of a group. -->
<script lang="ts">
  import type { Resource } from '../../api/access';
  import { describeOptions, type Options, type OptionsSchema, type RateLimit } from '../../api/options';
  import { poll } from '../../lib/poll.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Alert from '../../ui/Alert.svelte';
  import Card from '../../ui/Card.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Field from '../../ui/Field.svelte';
  import Loaded from '../../ui/Loaded.svelte';

  interface Props {
    title: string;
    note?: string;
    owner: string;
    resource: Resource;
    schema: OptionsSchema;
    stored: Options;
    write: (changes: Options) => Promise<unknown>;
  }
  let { title, note, owner, resource, schema, stored, write }: Props = $props();

  const RATE_PARTS = ['messages', 'seconds', 'burst'] as const;
  const described = poll((signal) => describeOptions(signal, schema), Infinity);

  // Only edited options are sent, so that a change that someone else makes meanwhile is kept.
  let edits = $state<Options>({});
  const values = $derived({ ...stored, ...edits });
  const rate = (name: string) => (values[name] ?? {}) as RateLimit;
  const sent = (name: string) =>
    typeof values[name] === 'object' && rate(name).messages == null ? null : (values[name] ?? null);
  const shown = (value: unknown) => (value == null ? '(default)' : JSON.stringify(value));
  const edited = $derived(
    (described.data ?? []).filter(({ name }) => shown(sent(name)) !== shown(stored[name])),
  );

  async function save() {
    await write(Object.fromEntries(edited.map(({ name }) => [name, sent(name)])));
    edits = {};
    return `Saved the ${title.toLowerCase()} of ${owner}.`;
  }
</script>

<Card {title} {note}>
  {#snippet actions()}
    {#if session.may('configure', resource)}
      <button disabled={!edited.length} onclick={() => (edits = {})}>Discard</button>
      <Action
        label="Save"
        title="Change the {title.toLowerCase()} of {owner}?"
        kind="solid"
        disabled={!edited.length}
        run={save}
      >
        <Facts
          facts={Object.fromEntries(
            edited.map(({ name }) => [name, `${shown(stored[name])} → ${shown(sent(name))}`]),
          )}
        />
        {#if edited.some(({ category }) => category === 'Retention')}
          <Alert tone="warn">
            Retention applies to the messages that are already stored, and can delete them at once.
          </Alert>
        {/if}
      </Action>
    {/if}
  {/snippet}
  <Loaded from={described}>
    {#snippet children(options)}
      {#each new Set(options.map(({ category }) => category)) as section (section)}
        <fieldset disabled={!session.may('configure', resource)}>
          <legend>{section}</legend>
          <div class="fields">
            {#each options.filter(({ category }) => category === section) as { name, type, hint, enum: choices } (name)}
              {#if !type}
                {#each RATE_PARTS as part (part)}
                  <Field label="{name}.{part}" hint={part === 'messages' ? hint : undefined}>
                    <input
                      type="number"
                      step="any"
                      bind:value={
                        () => rate(name)[part], (value) => (edits[name] = { ...rate(name), [part]: value })
                      }
                    />
                  </Field>
                {/each}
              {:else}
                <Field label={name} {hint}>
                  {#if type === 'boolean' || choices}
                    <select bind:value={() => values[name], (value) => (edits[name] = value ?? null)}>
                      {#each choices ?? [true, false] as value (value)}
                        <option {value}>{choices ? value : value ? 'On' : 'Off'}</option>
                      {/each}
                    </select>
                  {:else}
                    <input
                      type={type === 'string' ? 'text' : 'number'}
                      step="any"
                      bind:value={() => values[name], (value) => (edits[name] = value ?? null)}
                    />
                  {/if}
                </Field>
              {/if}
            {/each}
          </div>
        </fieldset>
      {/each}
    {/snippet}
  </Loaded>
</Card>

<style>
  legend {
    width: 100%;
    padding-top: 12px;
    border-top: 1px solid var(--line);
  }
</style>
