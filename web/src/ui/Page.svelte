<script lang="ts">
  import type { Snippet } from 'svelte';

  interface Props {
    title: string;
    subtitle?: string;
    parent?: { title: string; href: string };
    actions?: Snippet;
    children: Snippet;
  }
  let { title, subtitle, parent, actions, children }: Props = $props();
</script>

<svelte:head><title>{title} · Queen</title></svelte:head>

<header>
  <div>
    {#if parent}<a href={parent.href}>← {parent.title}</a>{/if}
    <h1>{title}</h1>
    {#if subtitle}<p class="muted">{subtitle}</p>{/if}
  </div>
  <div class="row">{@render actions?.()}</div>
</header>
{@render children()}

<style>
  header {
    display: flex;
    flex-wrap: wrap;
    align-items: end;
    justify-content: space-between;
    gap: 8px var(--gap);
    overflow-wrap: anywhere;
  }
</style>
