<!-- A deletion that the broker may refuse, by default while the lake lacks the messages. Only that refusal offers to force it. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { ApiError } from '../../api/http';
  import Action from '../../ui/Action.svelte';

  interface Props {
    label: string;
    title: string;
    confirmWith: string;
    run: (force: boolean) => Promise<string>;
    /** The code of that refusal, and the label of the checkbox that overrides it. */
    refusal?: string;
    override?: string;
    children: Snippet;
  }

  let {
    run,
    refusal = 'not_mirrored_yet',
    override = 'Force it. The lake loses what it has not copied.',
    children,
    ...action
  }: Props = $props();

  let refused = $state(false);
  let force = $state(false);

  const attempt = () =>
    run(force).catch((error) => {
      refused ||= error instanceof ApiError && error.code === refusal;
      throw error;
    });
</script>

<Action {...action} kind="danger" run={attempt} onopen={() => (refused = force = false)}>
  {@render children()}
  {#if refused}
    <label><input type="checkbox" bind:checked={force} /> {override}</label>
  {/if}
</Action>
