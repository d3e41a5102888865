<script lang="ts">
  interface Props {
    tabs: Record<string, string>;
    current: string;
    link: (tab: string) => string;
  }
  let { tabs, current, link }: Props = $props();
</script>

<nav aria-label="Sections">
  {#each Object.entries(tabs) as [tab, title] (tab)}
    <a href={link(tab)} aria-current={tab === current ? 'page' : undefined}>{title}</a>
  {/each}
</nav>

<style>
  nav {
    display: flex;
    flex-wrap: wrap;
    gap: 0 min(24px, 4vw);
    border-bottom: 1px solid var(--line);
  }

  a {
    margin-bottom: -1px;
    padding: 6px 0 8px;
    border-bottom: 2px solid transparent;
    color: var(--muted);
    font-weight: 500;
  }

  a:hover,
  a[aria-current] {
    color: var(--text);
    text-decoration: none;
  }

  a[aria-current] {
    border-color: var(--accent);
  }
</style>
