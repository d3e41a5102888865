<script lang="ts">
  import { session } from './lib/session.svelte';
  import Shell from './shell/Shell.svelte';
  import SignIn from './shell/SignIn.svelte';

  void session.start();
</script>

{#if session.access && session.access.credential !== 'missing'}
  {#key session.cluster}<Shell />{/key}
{:else if session.access || session.error}
  <SignIn />
{/if}
