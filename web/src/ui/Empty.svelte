<script lang="ts">
  import type { Snippet } from 'svelte';

  let { title, children }: { title: string; children?: Snippet } = $props();
</script>

<div>
  <strong>{title}</strong>
  <p class="muted">{@render children?.()}</p>
</div>

<style>
  div {
    max-width: 560px;
    margin: auto;
    padding: 28px var(--gap) 40px;
    text-align: center;
    overflow-wrap: anywhere;
  }
</style>
