<script lang="ts">
  import type { Problem } from '../api/advice';
  import { count, excerpt, plural } from '../lib/format';
  import Card from './Card.svelte';
  import Icon from './Icon.svelte';
  import Pager from './Pager.svelte';

  /** `total` also counts the problems that the broker left out. */
  let { problems, total }: { problems: Problem[]; total?: number } = $props();

  const PAGE_ROWS = 6;
  let wantedStart = $state(0);
  const start = $derived(wantedStart < problems.length ? wantedStart : 0);
  const isFailure = ({ severity }: Problem) => severity === 'failure';
  const shown = $derived(
    problems.toSorted((a, b) => Number(isFailure(b)) - Number(isFailure(a))).slice(start, start + PAGE_ROWS),
  );

  // A partition can have many groups, each with the same buttons, so the link selects the affected one.
  const linkOf = ({ link, partition, group }: Problem) =>
    partition && group ? `${link}&${new URLSearchParams({ group })}` : link;
</script>

{#if problems.length}
  <Card title="Needs attention" note={plural(total ?? problems.length, 'problem')} flush>
    <ul>
      {#each shown as problem}
        {const tone = $derived(isFailure(problem) ? 'bad' : 'warn')}
        <li class={tone}>
          <Icon name={tone} />
          <div>
            <a href={linkOf(problem)}>{problem.title}</a>
            <p class="muted">{problem.remedy}</p>
            {#if problem.error}<code class="muted" title={problem.error}>{excerpt(problem.error)}</code>{/if}
          </div>
        </li>
      {/each}
    </ul>
    <Pager
      text="{count(start + 1)}–{count(start + shown.length)} of {count(problems.length)}"
      back={start > 0 && (() => (wantedStart = start - PAGE_ROWS))}
      next={start + PAGE_ROWS < problems.length && (() => (wantedStart = start + PAGE_ROWS))}
    />
  </Card>
{/if}

<style>
  ul {
    padding: 0;
  }

  li {
    display: flex;
    gap: 10px;
    padding: 9px var(--gap);
    border-top: 1px solid var(--line);
    overflow-wrap: anywhere;
  }

  a {
    font-weight: 600;
  }
</style>
