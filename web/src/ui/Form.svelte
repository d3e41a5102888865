<!-- Runs `submit` once at a time, and shows what it throws. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { messageOf } from '../api/http';
  import Alert from './Alert.svelte';

  interface Props {
    action: string;
    submit: (form: FormData) => Promise<unknown>;
    destructive?: boolean;
    disabled?: boolean;
    cancel?: () => void;
    children: Snippet;
  }
  let { action, submit, destructive = false, disabled = false, cancel, children }: Props = $props();

  let busy = $state(false);
  let error = $state('');

  async function onsubmit(event: SubmitEvent) {
    event.preventDefault();
    if (busy) return;
    [busy, error] = [true, ''];
    await submit(new FormData(event.target as HTMLFormElement)).catch((cause) => (error = messageOf(cause)));
    busy = false;
  }
</script>

<form class="stack" {onsubmit}>
  {@render children()}
  {#if error}<Alert>{error}</Alert>{/if}
  <div class="row">
    {#if cancel}<button type="button" onclick={cancel}>Cancel</button>{/if}
    <button class={['solid', { bad: destructive }]} {disabled} aria-disabled={busy}>
      {busy ? 'Working…' : action}
    </button>
  </div>
</form>

<style>
  div {
    justify-content: end;
  }
</style>
