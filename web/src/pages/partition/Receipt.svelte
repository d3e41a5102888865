<script lang="ts">
  import type { Erasure } from '../../api/erasures';
  import { plural, time } from '../../lib/format';
  import Badge from '../../ui/Badge.svelte';
  import Card from '../../ui/Card.svelte';
  import Facts from '../../ui/Facts.svelte';
  import { erasureStatus, lakeProgress } from './erasure';

  let { erasure }: { erasure: Erasure } = $props();

  const { removed } = $derived(erasure);
</script>

{#snippet list(title: string, sentences: string[])}
  {#if sentences.length}
    <div>
      <strong>{title}</strong>
      <ul>
        {#each sentences as sentence}<li>{sentence}</li>{/each}
      </ul>
    </div>
  {/if}
{/snippet}

<Card title="Erasure" note="Of everything before {time(erasure.erasedBefore)}">
  {#snippet actions()}<Badge {...erasureStatus(erasure)} />{/snippet}
  {#each erasure.notes as note}<p><strong>{note}</strong></p>{/each}
  <Facts
    facts={{
      Removed: [
        plural(removed.messages, 'message'),
        plural(removed.deadLetters, 'dead letter'),
        plural(removed.timers, 'timer'),
        plural(removed.traces, 'trace'),
        plural(removed.streamState, 'stream state key'),
      ].join(', '),
      Lake: lakeProgress(erasure),
      Ended: erasure.completedAt && time(erasure.completedAt),
    }}
  />
  {@render list('Waiting for', erasure.waitingFor)}
  {@render list('What remains', erasure.remains)}
</Card>

<style>
  ul {
    margin: 4px 0 0;
    padding-left: 20px;
    overflow-wrap: anywhere;
  }
</style>
