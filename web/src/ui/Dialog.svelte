<!-- A modal dialog that is open while it is mounted. The browser traps the focus and handles Escape. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  interface Props {
    title: string;
    /** Fills the right side of the window. */
    drawer?: boolean;
    onclose: () => void;
    /** Receives a function that closes the dialog and restores the focus. */
    children: Snippet<[close: () => void]>;
  }
  let { title, drawer = false, onclose, children }: Props = $props();

  const id = $props.id();
  let dialog: HTMLDialogElement | undefined;
  const close = () => dialog?.close();

  $effect(() => dialog?.showModal());
</script>

<dialog bind:this={dialog} class={{ drawer }} aria-labelledby={id} {onclose}>
  <div class="stack">
    <header>
      <h2 {id}>{title}</h2>
      {#if drawer}<button onclick={close}>Close</button>{/if}
    </header>
    {@render children(close)}
  </div>
</dialog>

<style>
  dialog {
    width: 520px;
    padding: 20px;
    border: 1px solid var(--line-strong);
    border-radius: 10px;
    background: var(--surface);
    color: var(--text);
    overflow-wrap: anywhere;
    text-align: left;
    white-space: normal;
  }

  dialog::backdrop {
    background: rgb(0 0 0 / 45%);
  }

  .drawer {
    width: 620px;
    height: 100%;
    max-height: none;
    margin-right: 0;
    border-width: 0 0 0 1px;
    border-radius: 0;
  }

  header {
    display: flex;
    align-items: center;
    justify-content: space-between;
    gap: var(--gap);
  }

  h2 {
    font-size: 1.0625rem;
  }

  @media (width < 600px) {
    .drawer {
      max-width: 100%;
      border: 0;
    }
  }
</style>
