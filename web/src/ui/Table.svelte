<!-- Sorts and pages rows in the browser. `cells` renders the <td> elements of one row. -->
<script lang="ts" module>
  export interface Column<Row> {
    title: string;
    numeric?: boolean;
    /** Makes the column sortable. Numbers sort largest first. */
    sortBy?: (row: Row) => number | string | undefined;
  }
</script>

<script lang="ts" generics="Row">
  import type { Snippet } from 'svelte';
  import { count } from '../lib/format';
  import Pager from './Pager.svelte';

  interface Props {
    rows: Row[];
    columns: Column<Row>[];
    key: (row: Row) => string | number;
    /** The title of the column that is sorted at first. */
    sort?: string;
    pageRows?: number;
    cells: Snippet<[Row]>;
    empty?: Snippet;
  }
  let { rows, columns, key, sort, pageRows = 50, cells, empty }: Props = $props();

  let reversed = $state(false);
  let wantedStart = $state(0);
  const sorted = $derived(columns.find((column) => column.title === sort));
  const descending = $derived(Boolean(sorted?.numeric) !== reversed);
  const start = $derived(wantedStart < rows.length ? wantedStart : 0);
  const shown = $derived((sorted ? rows.toSorted(compare) : rows).slice(start, start + pageRows));

  function compare(a: Row, b: Row): number {
    const [x, y] = [sorted?.sortBy?.(a) ?? -1, sorted?.sortBy?.(b) ?? -1];
    return (Number(x > y) - Number(x < y)) * (descending ? -1 : 1);
  }

  function labelCells({ cells }: HTMLTableRowElement) {
    for (const cell of cells) cell.dataset.label = columns[cell.cellIndex]?.title;
  }

  function sortOn(title: string) {
    reversed = sort === title && !reversed;
    sort = title;
    wantedStart = 0;
  }
</script>

{#if rows.length}
  <!-- svelte-ignore a11y_no_noninteractive_tabindex (the keyboard must be able to scroll it) -->
  <div class="scroller" tabindex="0">
    <table>
      <thead>
        <tr>
          {#each columns as { title, numeric, sortBy }}
            {const order = $derived(descending ? 'descending' : 'ascending')}
            <th scope="col" class={{ numeric }} aria-sort={title === sort ? order : undefined}>
              {#if sortBy}
                <button onclick={() => sortOn(title)}>{title}</button>
              {:else if title}
                {title}
              {:else}
                <span class="visually-hidden">Actions</span>
              {/if}
            </th>
          {/each}
        </tr>
      </thead>
      <tbody>
        {#each shown as row (key(row))}
          <tr {@attach labelCells}>{@render cells(row)}</tr>
        {/each}
      </tbody>
    </table>
  </div>
  <Pager
    text="{count(start + 1)}–{count(start + shown.length)} of {count(rows.length)}"
    back={start > 0 && (() => (wantedStart = start - pageRows))}
    next={start + pageRows < rows.length && (() => (wantedStart = start + pageRows))}
  />
{:else}
  {@render empty?.()}
{/if}

<style>
  .scroller {
    position: relative;
    overflow-x: auto;
    outline-offset: -2px;
  }

  table {
    width: 100%;
    border-collapse: collapse;
    white-space: nowrap;
  }

  table :global(:is(th, td)) {
    max-width: 320px;
    height: 36px;
    padding: 0 10px;
    overflow: hidden;
    border-top: 1px solid var(--line);
    text-align: left;
    text-overflow: ellipsis;
  }

  table :global(tr > :first-child) {
    padding-left: var(--gap);
  }

  table :global(tr > :last-child) {
    padding-right: var(--gap);
  }

  table :global(:is(th, td).numeric) {
    text-align: right;
  }

  table :global(.numeric + :not(.numeric)) {
    padding-left: 24px;
  }

  /* Takes the remaining width, and is shortened to fit. */
  table :global(td.wide) {
    width: 40%;
    min-width: 160px;
    max-width: 0;
  }

  tbody tr:hover {
    background: var(--page);
  }

  th,
  th button {
    color: var(--muted);
    font-size: 0.75rem;
    font-weight: 600;
  }

  thead {
    background: var(--page);
  }

  th button,
  th button:hover:enabled {
    max-width: none;
    padding: 0;
    border: 0;
    background: none;
  }

  th[aria-sort] button {
    color: var(--text);
  }

  th[aria-sort='ascending'] button::after {
    content: ' ↑' / '';
  }

  th[aria-sort='descending'] button::after {
    content: ' ↓' / '';
  }

  /* On a phone, each row is a block of labelled values, and the header keeps only the buttons that sort. */
  @media (width < 600px) {
    table,
    thead,
    tbody {
      display: block;
      white-space: normal;
      overflow-wrap: anywhere;
    }

    thead tr {
      display: flex;
      gap: var(--gap);
      padding: 0 var(--gap);
      overflow-x: auto;
    }

    th {
      flex: none;
    }

    th:not(:has(button)),
    table :global(td[data-label='']:not(:has(*))) {
      display: none;
    }

    tbody tr {
      display: grid;
      grid-template-columns: repeat(3, minmax(0, 1fr));
      gap: 6px 12px;
      padding: 10px var(--gap);
      border-top: 1px solid var(--line);
    }

    .scroller table :global(tr > :is(th, td, td.wide)) {
      width: auto;
      max-width: none;
      height: auto;
      padding: 0;
      overflow: visible;
      border: 0;
      text-align: left;
    }

    table :global(td:is([data-label=''], :has(.meter))) {
      grid-column: span 2;
    }

    table :global(td:is(:first-child, .wide)) {
      grid-column: 1 / -1;
    }

    table :global(td:first-child) {
      font-weight: 600;
    }

    table :global(td + td::before) {
      content: attr(data-label);
      display: block;
      color: var(--muted);
      font-size: 0.75rem;
    }
  }
</style>
