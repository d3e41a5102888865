<script lang="ts">
  import { pushMessage, type Header } from '../../api/messages';
  import { instantOf } from '../../lib/format';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';
  import Segments from '../../ui/Segments.svelte';

  let { queue }: { queue: string } = $props();

  const form = $state({
    payload: '',
    binary: false,
    partition: '',
    transactionId: '',
    key: '',
    time: '',
    headers: '',
  });

  function headerOf(line: string): Header {
    const colon = line.indexOf(':', 1);
    if (colon < 0) throw new Error(`The header “${line}” has no colon. Write it as name: value.`);
    return { name: line.slice(0, colon).trim(), value: line.slice(colon + 1).trim() };
  }

  async function push() {
    const headers = form.headers
      .split('\n')
      .filter((line) => line.trim())
      .map(headerOf);
    const envelope = {
      queue,
      partition: form.partition || undefined,
      transactionId: form.transactionId || undefined,
      key: form.key || undefined,
      timestamp: instantOf(form.time),
      headers: headers.length ? headers : undefined,
      payloadBase64: form.binary ? form.payload.replace(/\s/g, '') : undefined,
    };
    await pushMessage(envelope, form.binary ? 'null' : form.payload);
    return `Pushed a message to ${queue}.`;
  }
</script>

<Action label="Push" title="Push a message to {queue}" kind="solid" run={push}>
  <Field
    label="Payload"
    hint={form.binary ? 'The decoded bytes are stored.' : 'It is stored as you write it.'}
  >
    <textarea rows="6" required={!form.binary} spellcheck="false" bind:value={form.payload}></textarea>
  </Field>
  <Segments
    label="Format"
    choices={[
      [false, 'JSON'],
      [true, 'Base64'],
    ]}
    bind:value={form.binary}
  />
  <div class="fields">
    <Field label="Partition"><input placeholder="Default" bind:value={form.partition} /></Field>
    <Field label="Transaction id" hint="A partition stores one message per id.">
      <input placeholder="Generated" bind:value={form.transactionId} />
    </Field>
    <Field label="Key"><input placeholder="None" bind:value={form.key} /></Field>
    <Field label="Producer's time"><input type="datetime-local" step="1" bind:value={form.time} /></Field>
  </div>
  <Field label="Headers" hint="One per line, as name: value">
    <textarea rows="2" spellcheck="false" bind:value={form.headers}></textarea>
  </Field>
</Action>
