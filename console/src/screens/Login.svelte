<script lang="ts">
  import { providerLogin } from '../lib/login-provider.svelte'
  import { login } from '../lib/login.svelte'

  const providers = providerLogin.providers()
  let token = $state('')

  function begin(event: SubmitEvent) {
    event.preventDefault()
    providerLogin.trouble = ''
    login.begin(token)
  }
</script>

{#snippet withToken(isOnlyWay: boolean)}
  <form class="stack" onsubmit={begin}>
    <label for="token">Your token</label>
    <input id="token" type="password" bind:value={token} required autocomplete="current-password" />
    <p class="quiet">An administrator creates one with <code>willow access create NAME</code>. This tab remembers it until you close it.</p>
    <button class:main={isOnlyWay}>Log in</button>
  </form>
{/snippet}

<section class="card stack">
  <h1>Log in</h1>
  <p class="quiet" role="status">{providerLogin.isBusy ? 'Logging you in …' : login.refused}</p>
  {#if providerLogin.trouble}<p class="trouble" role="alert">{providerLogin.trouble}</p>{/if}
  {#await providers then providers}
    {#each providers as { name, label } (name)}
      <button class="main provider" disabled={providerLogin.isBusy} onclick={() => providerLogin.begin(name)}>Log in with {label}</button>
    {/each}
    {#if providers.length}
      <details><summary>Use a token instead</summary>{@render withToken(false)}</details>
    {:else}
      {@render withToken(true)}
    {/if}
  {/await}
</section>

<style>
  section { max-width: 28rem; margin: 10vh auto 0; }
  section, form { gap: .75rem; }
  p { margin: 0; }
  .trouble { color: var(--bad); background: var(--bad-back); border-radius: 8px; padding: .5rem .9rem; overflow-wrap: anywhere; }
  .provider { padding-block: .55rem; white-space: normal; overflow-wrap: anywhere; }
  details { border-top: 1px solid var(--line); margin-top: .25rem; padding-top: .75rem; }
  summary { color: var(--quiet); cursor: pointer; }
  details form { margin-top: .75rem; }
</style>
