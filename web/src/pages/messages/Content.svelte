<!-- What the producer sent, below `facts` about it. -->
<script lang="ts">
  import type { Content, Header } from '../../api/messages';
  import { base64Bytes, bytes, time } from '../../lib/format';
  import Alert from '../../ui/Alert.svelte';
  import Code from '../../ui/Code.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Json from '../../ui/Json.svelte';
  import Segments from '../../ui/Segments.svelte';

  let { content, facts }: { content: Content; facts: Record<string, string> } = $props();

  const FORMATS = {
    Hex: (base64: string) =>
      Array.from(decode(base64), (byte) => byte.toString(16).padStart(2, '0')).join(' '),
    Text: (base64: string) => new TextDecoder().decode(decode(base64)),
    Base64: (base64: string) => base64,
  };
  const NOT_DECODED = {
    unknown_schema: 'the registry has not supplied its schema',
    damaged: 'it does not match its schema',
    too_large: 'it is too large to show',
    page_full: 'the values before it filled the page. Search for its id to see it',
  };
  let format = $state<keyof typeof FORMATS>('Hex');

  const { key, keyBase64, timestamp, payload, payloadBase64, payloadAvailable } = $derived(content);
  const headers: Header[] = $derived(
    content.headerList ?? Object.entries(content.headers ?? {}).map(([name, value]) => ({ name, value })),
  );

  const decode = (base64: string) => Uint8Array.from(atob(base64), (byte) => byte.charCodeAt(0));

  function textOrHex(text: string | null | undefined, base64: string | undefined) {
    if (base64 !== undefined) return `${FORMATS.Hex(base64)} (hex)`;
    return text === '' ? '(empty)' : text;
  }
</script>

<Facts
  facts={{
    ...facts,
    Key: textOrHex(key, keyBase64),
    "Producer's time": timestamp === undefined ? undefined : time(timestamp),
  }}
/>
{#if headers.length}
  <Code
    label="Headers"
    text={headers
      .map(({ name, value, valueBase64 }) => `${name}: ${textOrHex(value, valueBase64) ?? '(null)'}`)
      .join('\n')}
  />
{/if}
{#if payloadAvailable === false}
  <Empty title="The payload is not available">
    It is damaged, too large, or encrypted with a key that this node lacks.
  </Empty>
{:else if payloadBase64 !== undefined}
  {#if content.decoded !== undefined}
    <Json label="Decoded value" json={content.decoded} />
  {:else if content.decodeError}
    <Alert tone="warn">The value is not decoded, because {NOT_DECODED[content.decodeError]}.</Alert>
  {/if}
  <Code label="Payload, {bytes(base64Bytes(payloadBase64))}" text={FORMATS[format](payloadBase64)}>
    {#snippet actions()}
      <Segments
        label="Format"
        choices={Object.keys(FORMATS).map((name) => [name, name])}
        bind:value={format}
      />
    {/snippet}
  </Code>
{:else}
  <Json label="Payload" json={payload} />
{/if}
