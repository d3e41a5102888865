<script lang="ts">
  interface Props {
    text?: string;
    /** An absent function disables its button. */
    back?: (() => void) | false;
    next?: (() => void) | false;
    backLabel?: string;
  }
  let { text, back, next, backLabel = 'Previous' }: Props = $props();
</script>

{#if back || next}
  <div class="row">
    <span class="muted">{text}</span>
    <button disabled={!back} onclick={back || undefined}>{backLabel}</button>
    <button disabled={!next} onclick={next || undefined}>Next</button>
  </div>
{/if}

<style>
  div {
    padding: 8px var(--gap);
    border-top: 1px solid var(--line);
  }

  span {
    flex: 1;
  }
</style>
