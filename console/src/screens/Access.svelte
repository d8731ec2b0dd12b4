<!-- Who may call the server, and what they may do. -->
<script lang="ts">
  import { createIdentity, deleteIdentity, newToken, turnOnAccess } from '../actions/access'
  import { read, type AccessList, type Grant, type Identity } from '../lib/api'
  import { live } from '../lib/live.svelte'
  import { duration } from '../lib/text'
  import Act from '../parts/Act.svelte'
  import Table from '../parts/Table.svelte'
  import Trouble from '../parts/Trouble.svelte'

  const access = live(() => (signal) => read<AccessList>('/access', undefined, signal), 10_000)

  function where({ space, queues, where }: Grant): string {
    const parts = [space && `in the space ${space}`, queues?.length && `for the queue ${queues.join(', ')}`, where && `where ${where}`]
    return parts.filter(Boolean).join(', ')
  }

  function origin({ person, claims = [] }: Identity): string {
    if (person) return `a person in ${person.groups.join(', ') || 'no group'}`
    return claims.map(({ issuer, claims }) => `${Object.entries(claims).map((pair) => pair.join('=')).join(' ')} at ${issuer}`).join(', ')
  }

  function lastUse({ tokens = [] }: Identity): string {
    const ages = tokens.flatMap(({ last_used_ago_ms }) => last_used_ago_ms ?? [])
    return ages.length ? `${duration(Math.min(...ages))} ago` : tokens.length ? 'never' : '–'
  }
</script>

<div class="stack">
  <div class="spread"><h1>Access</h1>{#if access.value?.is_on}<Act needs="access.manage" onclick={() => createIdentity(access.again)}>New identity …</Act>{/if}</div>
  <Trouble of={access} />
  {#if access.value && !access.value.is_on}
    <section class="card">
      <h2>This server is open</h2>
      <p>Every client that can reach it can read and change everything. Creating the first identity enables access control.</p>
      <Act needs="access.manage" onclick={() => turnOnAccess(access.again)}>Enable access control …</Act>
    </section>
  {:else if access.value}
    <section class="card">
      <Table label="Identities">
        <thead><tr><th>Name</th><th>Permissions</th><th>Token used</th><th>Changed</th><th><span class="unseen">Actions</span></th></tr></thead>
        <tbody>
          {#each access.value.identities as identity (identity.name)}
            <tr>
              <td class="name">{identity.name}{#if origin(identity)}<div class="quiet origin">{origin(identity)}</div>{/if}</td>
              <td>{#each identity.grants as grant, index (index)}<div><b>{grant.allow.join(', ')}</b> <span class="quiet">{where(grant)}</span></div>{:else}nothing{/each}</td>
              <td class="short">{lastUse(identity)}</td>
              <td>{duration(identity.changed_ago_ms)} ago{identity.changed_by && ` by ${identity.changed_by}`}</td>
              <td><div class="actions">
                {#if !identity.person}<Act needs="access.manage" onclick={() => newToken(identity, access.again)}>New token …</Act>{/if}
                <Act needs="access.manage" class="danger" onclick={() => deleteIdentity(identity, access.again)}>Delete …</Act>
              </div></td>
            </tr>
          {/each}
        </tbody>
      </Table>
    </section>
  {/if}
</div>

<style>
  .origin { min-width: 14rem; font-weight: normal; font-size: .85rem; white-space: normal; }
</style>
