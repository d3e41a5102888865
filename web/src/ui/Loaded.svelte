<!-- Shows a placeholder until there is a value, and any error above the last value. -->
<script lang="ts" generics="T">
  import type { Snippet } from 'svelte';
  import type { Polled } from '../lib/poll.svelte';
  import Alert from './Alert.svelte';

  let { from, children }: { from: Polled<T | undefined>; children: Snippet<[T]> } = $props();
</script>

{#if from.error}
  <Alert>
    {from.data === undefined ? 'Could not load this:' : 'This is out of date:'}
    {from.error}
    <button class="link" onclick={from.refresh}>Retry</button>
  </Alert>
{/if}
{#if from.data !== undefined}
  {@render children(from.data)}
{:else if !from.error}
  <div role="status" aria-busy="true" aria-label="Loading"><i></i><i></i><i></i></div>
{/if}

<style>
  div {
    display: grid;
    gap: 12px;
    padding: var(--gap);
  }

  i {
    height: 14px;
    border-radius: var(--radius);
    background: var(--line);
  }

  i:last-child {
    width: 60%;
  }

  button.link {
    min-height: 0;
  }
</style>
