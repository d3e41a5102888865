<!-- Runs one search, a short request at a time. It can continue after a stop or an error. -->
<script lang="ts">
  import { onMount } from 'svelte';
  import { messageOf } from '../../api/http';
  import { searchMessages, type Message, type SearchQuery } from '../../api/messages';
  import { count, plural } from '../../lib/format';
  import Alert from '../../ui/Alert.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Meter from '../../ui/Meter.svelte';
  import MessageTable from './MessageTable.svelte';

  let { queue, query }: { queue: string; query: SearchQuery } = $props();

  const MATCHES_PER_RUN = 100;

  let rows = $state.raw<Message[]>([]);
  /** Null when the search has ended. */
  let cursor = $state<string | null>('');
  let progress = $state(0);
  let scanned = $state(0);
  let unreadable = $state(0);
  let undecoded = $state(0);
  let error = $state('');
  let running = $state.raw<AbortController>();

  async function run() {
    const { signal } = (running = new AbortController());
    const wanted = rows.length + MATCHES_PER_RUN;
    error = '';
    try {
      while (cursor !== null && rows.length < wanted) {
        const step = await searchMessages(signal, queue, { ...query, cursor, limit: wanted - rows.length });
        [rows, cursor, progress] = [[...rows, ...step.messages], step.next, step.progress];
        scanned += step.scanned;
        unreadable += step.unreadable;
        undecoded += step.undecoded ?? 0;
      }
    } catch (cause) {
      if (!signal.aborted) error = messageOf(cause);
    }
    running = undefined;
  }

  const stop = () => running?.abort();

  onMount(() => {
    void run();
    return stop;
  });
</script>

{#if error}<Alert>{error}</Alert>{/if}
{#if unreadable}<Alert tone="warn">{plural(unreadable, 'message')} could not be read.</Alert>{/if}
{#if undecoded}
  <Alert tone="warn">
    {plural(undecoded, 'value')} could not be decoded. If the schema is new, search again.
  </Alert>
{/if}
<Card title="Results" note="{count(rows.length)} found in {plural(scanned, 'message')}" flush>
  {#snippet actions()}
    <Meter share={progress} text="{Math.floor(progress * 100)}% searched" />
    {#if cursor !== null}<button onclick={running ? stop : run}>{running ? 'Stop' : 'Continue'}</button>{/if}
  {/snippet}
  <MessageTable {rows}>
    {#snippet empty()}<Empty title={cursor === null ? 'No message matches' : 'No match so far'} />{/snippet}
  </MessageTable>
</Card>
