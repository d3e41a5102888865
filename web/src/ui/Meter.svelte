<!-- A bar beside `text`, which must state the value. -->
<script lang="ts">
  import type { Tone } from './tone';

  interface Props {
    share: number;
    text: string;
    tone?: Tone;
    /** The share at which a limit is marked. */
    limit?: number;
  }
  let { share, text, tone = 'accent', limit }: Props = $props();
</script>

<span class="meter {tone}">
  <span class="track">
    <span class="bar" style:width="{Math.min(share, 1) * 100}%"></span>
    {#if limit !== undefined}<span class="limit" style:left="{limit * 100}%"></span>{/if}
  </span>
  {text}
</span>

<style>
  .meter {
    display: flex;
    align-items: center;
    gap: 10px;
  }

  .track {
    position: relative;
    flex: none;
    width: 88px;
    height: 6px;
    border-radius: 3px;
    background: var(--line);
  }

  .bar {
    position: absolute;
    height: 100%;
    border-radius: inherit;
    background: var(--tone);
  }

  .limit {
    position: absolute;
    top: -3px;
    width: 2px;
    height: 12px;
    background: var(--muted);
  }
</style>
