<script lang="ts">
  import type { Snippet } from 'svelte';

  let { label, text, actions }: { label: string; text: string; actions?: Snippet } = $props();

  const SHOWN_CHARACTERS_MAX = 200_000;
  let block: HTMLElement;
  let copied = $state<string>();

  // The clipboard API is missing on plain HTTP, except on localhost.
  async function copy() {
    if (navigator.clipboard) {
      await navigator.clipboard.writeText(text);
    } else {
      document.addEventListener('copy', fillClipboard, { once: true });
      getSelection()?.selectAllChildren(block);
      document.execCommand('copy');
    }
    copied = text;
  }

  function fillClipboard(event: ClipboardEvent) {
    event.clipboardData?.setData('text/plain', text);
    event.preventDefault();
  }
</script>

<div class="code">
  <div class="row">
    <span>{label}</span>
    {@render actions?.()}
    <button type="button" onclick={copy}>{copied === text ? 'Copied' : 'Copy'}</button>
  </div>
  <pre bind:this={block}>{text.slice(0, SHOWN_CHARACTERS_MAX)}</pre>
  {#if text.length > SHOWN_CHARACTERS_MAX}<p class="muted">Only the start is shown. Copy takes all.</p>{/if}
</div>

<style>
  .code {
    display: grid;
    gap: 6px;
  }

  span {
    flex: 1;
    font-weight: 500;
  }

  pre {
    padding: 10px 12px;
    border: 1px solid var(--line);
    border-radius: var(--radius);
    background: var(--page);
    overflow-wrap: anywhere;
    white-space: pre-wrap;
  }
</style>
