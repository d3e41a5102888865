<script lang="ts">
  import { messageOf } from '../api/http';
  import { beginSignIn } from '../api/oidc';
  import { session } from '../lib/session.svelte';
  import Alert from '../ui/Alert.svelte';
  import Field from '../ui/Field.svelte';
  import Form from '../ui/Form.svelte';
  import Segments from '../ui/Segments.svelte';
  import Brand from './Brand.svelte';

  const onProxy = $derived(session.access?.listener === 'proxy');
  const oidc = $derived(session.access?.oidc);
  let withPassword = $state(true);
  let email = $state('');
  let password = $state('');
  let token = $state('');
</script>

<svelte:head><title>Sign in · Queen</title></svelte:head>

<main class="stack">
  <Brand />
  <h1>Sign in</h1>
  {#if session.error}<Alert>{session.error}</Alert>{/if}
  {#if oidc}
    <button
      class="solid"
      onclick={() => beginSignIn(oidc).catch((error) => (session.error = messageOf(error)))}
    >
      Single sign-on
    </button>
  {/if}
  {#if onProxy}
    <Segments
      label="Sign in with"
      choices={[
        [true, 'Password'],
        [false, 'API key'],
      ]}
      bind:value={withPassword}
    />
  {/if}
  {#if !session.access}
    <button onclick={() => session.start()}>Retry</button>
  {:else if onProxy && withPassword}
    <Form action="Sign in" submit={() => session.signInWithPassword(email, password)}>
      <Field label="Email"><input type="email" autocomplete="username" required bind:value={email} /></Field>
      <Field label="Password">
        <input type="password" autocomplete="current-password" required bind:value={password} />
      </Field>
    </Form>
  {:else}
    <Form action="Sign in" submit={() => session.signInWithToken(token.trim())}>
      <Field
        label={onProxy ? 'API key' : 'Token'}
        hint="It is kept in this tab until you close it or sign out."
      >
        <input type="password" autocomplete="off" required bind:value={token} />
      </Field>
    </Form>
  {/if}
</main>

<style>
  main {
    width: min(380px, 100% - 32px);
    margin: 16vh auto 0;
    padding: 28px;
    border: 1px solid var(--line);
    border-radius: 10px;
    background: var(--surface);
  }
</style>
