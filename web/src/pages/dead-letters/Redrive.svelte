<script lang="ts">
  import { messageOf } from '../../api/http';
  import { countRedrive, startRedrive, type RedriveCounts } from '../../api/redrives';
  import { count, instantOf, plural } from '../../lib/format';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';
  import GroupSelect from './GroupSelect.svelte';

  interface Props {
    label: string;
    queue: string;
    /** Without ids, the dialog offers a filter. */
    ids?: string[];
    signature?: string;
    onstarted?: () => void;
  }

  let { label, queue, ids, signature, onstarted }: Props = $props();

  const BLANK = { group: '', partition: '', error: '', from: '', to: '', rate: 1000 };
  let form = $state({ ...BLANK });
  const request = $derived({
    queue,
    ids,
    signature: signature || undefined,
    consumerGroup: form.group || undefined,
    partition: form.partition || undefined,
    error: form.error || undefined,
    from: instantOf(form.from),
    to: instantOf(form.to),
    rate: form.rate,
  });
  let counted = $state.raw<{ of: object; text: string }>();

  const describe = ({ total, skipped }: RedriveCounts) =>
    `${plural(total, 'dead letter')}.${skipped ? ` ${count(skipped)} more cannot be redriven.` : ''}`;

  async function countMatches() {
    counted = { of: request, text: await countRedrive(request).then(describe, messageOf) };
  }

  async function start() {
    const started = await startRedrive(request);
    onstarted?.();
    return `Redriving ${describe(started)}`;
  }
</script>

<Action
  {label}
  title="Redrive {ids ? plural(ids.length, 'dead letter') : `the dead letters of ${queue}`}?"
  kind="solid"
  run={start}
  onopen={() => (form = { ...BLANK })}
>
  <p>Each message goes only to the group that failed, with its original id, oldest first.</p>
  {#if signature}<p>This is limited to the error “{signature}”.</p>{/if}
  {#if ids}
    <p>Older dead letters that are not selected stay behind. To keep a partition's order, redrive all.</p>
  {:else}
    <div class="fields">
      <Field label="Group"><GroupSelect {queue} bind:value={form.group} /></Field>
      <Field label="Partition"><input placeholder="All" bind:value={form.partition} /></Field>
      <Field label="Failed from"><input type="datetime-local" bind:value={form.from} /></Field>
      <Field label="Failed until"><input type="datetime-local" bind:value={form.to} /></Field>
      <Field label="Error contains"><input bind:value={form.error} /></Field>
      <Field label="Messages per second">
        <input type="number" min="1" required bind:value={form.rate} />
      </Field>
    </div>
    <div class="row">
      <button type="button" onclick={countMatches}>Count matches</button>
      <span role="status">{counted?.of === request ? counted.text : ''}</span>
    </div>
  {/if}
</Action>
