<script lang="ts">
  import { getSuggestions, setColumns } from '../../api/lake';
  import { plural } from '../../lib/format';
  import { poll } from '../../lib/poll.svelte';
  import Alert from '../../ui/Alert.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';

  let { queue }: { queue: string } = $props();

  const SCHEMA_WAIT_MS = 1000;

  const found = poll(async (signal) => {
    const first = await getSuggestions(signal, queue);
    if (!first.unknownSchemas) return first;
    // The node looks up a new schema after it has responded.
    await new Promise((resolve) => setTimeout(resolve, SCHEMA_WAIT_MS));
    return getSuggestions(signal, queue);
  }, Infinity);

  /** Adds the columns that are checked in the enclosing form, and returns the confirmation. */
  export async function add(form: FormData) {
    const chosen = found.data?.suggested.filter(({ name }) => form.getAll('column').includes(name));
    if (!found.data || !chosen?.length) throw new Error('Select at least one column.');
    await setColumns(queue, found.data.version, [...found.data.columns, ...chosen]);
    return `Added ${plural(chosen.length, 'column')} to ${queue}.`;
  }
</script>

<Loaded from={found}>
  {#snippet children({ suggested, sampled, atLimit, unknownSchemas })}
    {#if unknownSchemas}<Alert tone="warn">
        The registry has not supplied {plural(unknownSchemas, 'schema')}.
      </Alert>{/if}
    {#if atLimit}<Alert tone="warn">The table has no room for further columns.</Alert>{/if}
    {#if suggested.length}
      <fieldset>
        <legend>Suggested from the newest {plural(sampled, 'message')}</legend>
        {#each suggested as { name, type, unit, pointer } (name)}
          <label>
            <input type="checkbox" name="column" value={name} checked />
            {name}
            <span class="muted">{type}{unit && ` from ${unit}`}</span>
            <code class="muted">{pointer}</code>
          </label>
        {/each}
      </fieldset>
      <p>They apply from the next window. With maintenance on, compaction fills them for older rows.</p>
    {:else}
      <Empty title="No new field in {plural(sampled, 'message')}" />
    {/if}
  {/snippet}
</Loaded>

<style>
  label {
    display: flex;
    align-items: center;
    gap: 8px;
    min-height: 28px;
    overflow-wrap: anywhere;
  }

  code {
    margin-left: auto;
  }
</style>
