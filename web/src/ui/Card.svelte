<script lang="ts">
  import type { Snippet } from 'svelte';

  interface Props {
    title: string;
    note?: string;
    /** The content, such as a table, extends to the border. */
    flush?: boolean;
    actions?: Snippet;
    children: Snippet;
  }
  let { title, note, flush = false, actions, children }: Props = $props();
  const id = $props.id();
</script>

<section aria-labelledby={id}>
  <header class="row">
    <h2 {id}>{title}</h2>
    <span class="muted">{note}</span>
    {@render actions?.()}
  </header>
  <div class={{ 'stack padded': !flush }}>{@render children()}</div>
</section>

<style>
  section {
    overflow: hidden;
    border: 1px solid var(--line);
    border-radius: 8px;
    background: var(--surface);
  }

  header {
    min-height: 50px;
    padding: 10px var(--gap);
    overflow-wrap: anywhere;
  }

  span {
    flex: 1 1 auto;
    font-size: 0.8125rem;
  }

  .padded {
    padding: 0 var(--gap) var(--gap);
  }
</style>
