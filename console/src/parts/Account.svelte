<!-- Says who is logged in, and ends this. -->
<script lang="ts">
  import { providerLogin } from '../lib/login-provider.svelte'
  import { login } from '../lib/login.svelte'
</script>

<button class="account" popovertarget="account" title={login.name || 'Your login'} aria-label="Your login">
  <svg viewBox="0 0 24 24" aria-hidden="true"><circle cx="12" cy="8" r="4.500" /><path d="M3.500 21a8.500 6.500 0 0 1 17 0Z" /></svg>
</button>
<div id="account" popover="auto">
  <p>You are logged in {#if login.name}as <b>{login.name}</b>{:else}with a token{/if}.</p>
  <button onclick={() => providerLogin.logOut()}>Log out</button>
</div>

<style>
  .account { display: grid; padding: .35rem; border-color: transparent; border-radius: 50%; background: var(--accent-back); }
  svg { width: 1rem; height: 1rem; fill: var(--accent); }
  [popover] {
    inset: 3.6rem clamp(1rem, 4vw, 2.5rem) auto auto; margin: 0; max-width: calc(100vw - 2rem); color: inherit; background: var(--card);
    border: 1px solid var(--line); border-radius: 12px; padding: 1rem 1.25rem; box-shadow: 0 8px 32px rgb(0 0 0 / .18);
  }
  p { margin: 0 0 .75rem; overflow-wrap: anywhere; }
</style>
