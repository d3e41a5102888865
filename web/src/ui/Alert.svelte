<script lang="ts">
  import type { Snippet } from 'svelte';
  import Icon from './Icon.svelte';

  let { tone = 'bad', children }: { tone?: 'good' | 'warn' | 'bad'; children: Snippet } = $props();
</script>

<div class="alert {tone}" role={tone === 'bad' ? 'alert' : 'status'}>
  <Icon name={tone} />
  <p>{@render children()}</p>
</div>

<style>
  .alert {
    display: flex;
    gap: 10px;
    padding: 10px 14px;
    border: 1px solid color-mix(in srgb, var(--tone) 25%, transparent);
    border-radius: var(--radius);
    background: var(--tone-soft);
    line-height: 18px;
    overflow-wrap: anywhere;
  }
</style>
