<!-- A deletion that the broker refuses while the lake lacks the messages. Only that refusal offers to force it. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { ApiError } from '../../api/http';
  import Action from '../../ui/Action.svelte';

  interface Props {
    label: string;
    title: string;
    confirmWith: string;
    run: (force: boolean) => Promise<string>;
    children: Snippet;
  }

  let { run, children, ...action }: Props = $props();

  let refused = $state(false);
  let force = $state(false);

  const attempt = () =>
    run(force).catch((error) => {
      refused ||= error instanceof ApiError && error.code === 'not_mirrored_yet';
      throw error;
    });
</script>

<Action {...action} kind="danger" run={attempt} onopen={() => (refused = force = false)}>
  {@render children()}
  {#if refused}
    <label>
      <input type="checkbox" bind:checked={force} /> Force it. The lake loses what it has not copied.
    </label>
  {/if}
</Action>
