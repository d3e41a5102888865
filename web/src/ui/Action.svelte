<!-- A button that opens a form in a dialog. Nothing changes until the form is submitted. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { notify } from '../lib/notices.svelte';
  import { whilePaused } from '../lib/poll.svelte';
  import Dialog from './Dialog.svelte';
  import Field from './Field.svelte';
  import Form from './Form.svelte';

  interface Props {
    label: string;
    title: string;
    /** Makes the change and returns the confirmation to show. */
    run: (form: FormData) => Promise<string>;
    kind?: 'plain' | 'solid' | 'danger';
    disabled?: boolean;
    /** Text that must be typed to enable the action. */
    confirmWith?: string;
    onopen?: () => void;
    children: Snippet;
  }
  let {
    label,
    title,
    run,
    kind = 'plain',
    disabled,
    confirmWith = '',
    onopen,
    children: content,
  }: Props = $props();

  let open = $state(false);
  let typed = $state('');

  function show() {
    [open, typed] = [true, ''];
    onopen?.();
  }

  async function submit(form: FormData, close: () => void) {
    const confirmation = await whilePaused(() => run(form));
    close();
    notify(confirmation);
  }
</script>

<button class={kind} {disabled} onclick={show}>{label}</button>

{#if open}
  <Dialog {title} onclose={() => (open = false)}>
    {#snippet children(close)}
      <Form
        action={label}
        destructive={kind === 'danger'}
        disabled={typed !== confirmWith}
        submit={(form) => submit(form, close)}
        cancel={close}
      >
        {@render content()}
        {#if confirmWith}
          <Field label="Type the name to confirm">
            <input bind:value={typed} autocomplete="off" autocapitalize="off" />
          </Field>
        {/if}
      </Form>
    {/snippet}
  </Dialog>
{/if}
