<script lang="ts">
  import { count } from '../lib/format';
  import type { Problem } from '../lib/problems';
  import Icon from './Icon.svelte';
  import Pager from './Pager.svelte';

  let { problems }: { problems: Problem[] } = $props();

  const PAGE_ROWS = 6;
  let wantedStart = $state(0);
  const start = $derived(wantedStart < problems.length ? wantedStart : 0);
  const sorted = $derived(problems.toSorted((a, b) => Number(b.tone === 'bad') - Number(a.tone === 'bad')));
</script>

<ul>
  {#each sorted.slice(start, start + PAGE_ROWS) as { tone, title, advice, link }}
    <li class={tone}>
      <Icon name={tone} />
      <a href={link}>{title}</a>
      <span class="muted">{advice}</span>
    </li>
  {/each}
</ul>
<Pager
  text="{count(problems.length)} in all"
  back={start > 0 && (() => (wantedStart = start - PAGE_ROWS))}
  next={start + PAGE_ROWS < problems.length && (() => (wantedStart = start + PAGE_ROWS))}
/>

<style>
  ul {
    padding: 0;
  }

  li {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 2px 10px;
    padding: 9px var(--gap);
    border-top: 1px solid var(--line);
    overflow-wrap: anywhere;
  }

  a {
    color: var(--text);
    font-weight: 600;
  }
</style>
