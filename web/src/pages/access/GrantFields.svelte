<!-- A subject, a resource, and one or several operations. The inputs have the names of the API's fields. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { ResourceKind } from '../../api/access';
  import Field from '../../ui/Field.svelte';
  import { KINDS } from './grants';

  let { several = false, children }: { several?: boolean; children?: Snippet } = $props();

  let kind = $state<ResourceKind>('queue');
</script>

<div class="fields" autocapitalize="off">
  <Field label="Subject" hint="A JWT's sub, key:ID, user:EMAIL or ISSUER#SUB">
    <input name="subject" required />
  </Field>
  <Field label="Resource">
    <select bind:value={kind}>
      {#each Object.entries(KINDS) as [value, { title }] (value)}<option {value}>{title}</option>{/each}
    </select>
  </Field>
  {#if kind === 'cluster'}
    <input type="hidden" name="cluster" value="*" />
  {:else}
    <Field label="Name"><input name={kind} required /></Field>
  {/if}
  {#if kind === 'queue'}
    <Field label="Partition"><input name="partition" placeholder="All" /></Field>
    <Field label="Group"><input name="group" placeholder="All" /></Field>
  {:else if kind === 'kv' || kind === 'timers'}
    <Field label="Key"><input name="key" placeholder="All" /></Field>
  {/if}
  {@render children?.()}
</div>
<fieldset class="row">
  <legend>{several ? 'Operations' : 'Operation'}</legend>
  {#each KINDS[kind].ops as op (op)}
    <label>
      <input type={several ? 'checkbox' : 'radio'} name="ops" value={op} required={!several} />
      {op}
    </label>
  {/each}
</fieldset>
