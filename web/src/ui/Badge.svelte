<script lang="ts">
  import type { Tone } from './tone';

  let { text, tone = 'neutral' }: { text: string; tone?: Tone } = $props();
</script>

<span class={tone}>{text}</span>

<style>
  span {
    padding: 2px 8px;
    border-radius: 10px;
    background: var(--tone-soft);
    color: var(--tone);
    font-size: 0.75rem;
    font-weight: 600;
    white-space: nowrap;
  }
</style>
