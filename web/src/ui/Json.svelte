<!-- Shows JSON text without parsing its values. -->
<script lang="ts">
  import { indent } from '../api/json';
  import Code from './Code.svelte';
  import Segments from './Segments.svelte';

  let { label, json }: { label: string; json: string } = $props();
  let raw = $state(false);
</script>

<Code {label} text={raw ? json : indent(json)}>
  {#snippet actions()}
    <Segments
      label="Format"
      choices={[
        [false, 'Indented'],
        [true, 'Raw'],
      ]}
      bind:value={raw}
    />
  {/snippet}
</Code>
