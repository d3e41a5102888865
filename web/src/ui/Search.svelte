<!-- A filter that is kept in a parameter of the location. It resets the page of results. -->
<script lang="ts">
  import { route } from '../lib/route.svelte';

  interface Props {
    param: string;
    label: string;
    /** Makes typing send fewer requests. */
    delayMs?: number;
    suggestions?: string[];
  }
  let { param, label, delayMs = 0, suggestions }: Props = $props();

  const id = $props.id();
  let timer: number | undefined;

  function apply(text: string) {
    clearTimeout(timer);
    timer = setTimeout(() => route.update({ [param]: text, offset: '', after: '' }), delayMs);
  }

  $effect(() => () => clearTimeout(timer));
</script>

<input
  type="search"
  aria-label={label}
  placeholder={label}
  list={suggestions && id}
  value={route.param(param)}
  oninput={(event) => apply(event.currentTarget.value)}
/>
{#if suggestions}
  <datalist {id}>
    {#each suggestions as value (value)}<option {value}></option>{/each}
  </datalist>
{/if}
