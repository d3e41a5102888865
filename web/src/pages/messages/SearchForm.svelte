<!-- The submitted search is kept in the location, so that it can be shared. -->
<script lang="ts">
  import type { SearchQuery } from '../../api/messages';
  import { instantOf, localInput } from '../../lib/format';
  import { route } from '../../lib/route.svelte';
  import Card from '../../ui/Card.svelte';
  import Field from '../../ui/Field.svelte';
  import Form from '../../ui/Form.svelte';
  import SearchResults from './SearchResults.svelte';

  let { queue }: { queue: string } = $props();

  const TEXTS: { name: keyof SearchQuery; label: string; placeholder?: string }[] = [
    { name: 'id', label: 'Transaction id' },
    { name: 'key', label: 'Key' },
    { name: 'pointer', label: 'Field (JSON pointer)', placeholder: '/customer/id' },
    { name: 'value', label: 'Field value', placeholder: 'Any' },
    { name: 'header', label: 'Header name' },
    { name: 'headerValue', label: 'Header value', placeholder: 'Any' },
    { name: 'partition', label: 'Partition', placeholder: 'All' },
  ];
  const TIMES = [
    { name: 'from', label: 'Pushed from' },
    { name: 'to', label: 'Pushed before' },
  ] as const;

  const query: SearchQuery = $derived(
    Object.fromEntries([...TEXTS, ...TIMES].map(({ name }) => [name, route.param(name)])),
  );
  let submissions = $state(0);

  const hasCondition = ({ id, key, pointer, header }: SearchQuery) => Boolean(id || key || pointer || header);

  async function submit(form: FormData) {
    const given: SearchQuery = Object.fromEntries(form);
    if (!hasCondition(given)) throw new Error('Enter a transaction id, a key, a field or a header name.');
    route.update({ ...given, from: instantOf(given.from), to: instantOf(given.to) });
    submissions++;
  }
</script>

<Card title="Search" note="Finds the retained messages that match everything you enter.">
  <Form action="Search" {submit}>
    <div class="fields">
      {#each TEXTS as { name, label, placeholder } (name)}
        <Field {label}><input {name} {placeholder} autocapitalize="off" value={query[name]} /></Field>
      {/each}
      {#each TIMES as { name, label } (name)}
        <Field {label}><input {name} type="datetime-local" step="1" value={localInput(query[name])} /></Field>
      {/each}
    </div>
  </Form>
</Card>
{#if hasCondition(query)}
  {#key JSON.stringify([query, submissions])}<SearchResults {queue} {query} />{/key}
{/if}
