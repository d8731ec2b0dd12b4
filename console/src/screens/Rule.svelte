<!-- One rule: what is used under it, its shares and its overrides. -->
<script lang="ts">
  import { MANAGE_APPS, resetApp } from '../actions/apps'
  import { allowed, changeLimit, countedBy, createOverride, createShare, deleteOverride, deleteRule } from '../actions/limits'
  import AdaptedBuckets from '../adaptive/AdaptedBuckets.svelte'
  import Options from '../adaptive/Options.svelte'
  import { read, type Override, type Page, type Rule } from '../lib/api'
  import { live } from '../lib/live.svelte'
  import { route } from '../lib/route.svelte'
  import { spaces } from '../lib/spaces.svelte'
  import { amount, count, periodStart } from '../lib/text'
  import { named } from '../lib/title.svelte'
  import Act from '../parts/Act.svelte'
  import Buckets from '../parts/Buckets.svelte'
  import Changes from '../parts/Changes.svelte'
  import Pairs from '../parts/Pairs.svelte'
  import Table from '../parts/Table.svelte'
  import Trouble from '../parts/Trouble.svelte'
  import RuleOwner from '../workers/RuleOwner.svelte'

  const id = route.path[1]!
  const path = `/limiter/rules/${encodeURIComponent(id)}`
  const rule = live(() => (signal) => read<Rule>(path, undefined, signal))
  const overrides = live(() => (signal) => read<Page<Override>>(`${path}/overrides/query`, { limit: 100, count: true }, signal))
  const shares = $derived(overrides.value?.items.filter(({ guarantee }) => guarantee !== undefined) ?? [])
  const others = $derived(overrides.value?.items.filter(({ guarantee }) => guarantee === undefined) ?? [])
  const toList = () => (location.hash = route.to(['limits']))
  named(() => rule.value?.name)
</script>

<div class="stack">
  <p class="quiet"><a href={route.to(['limits'])}>Limits</a> / rule</p>
  <div class="spread">
    <h1>{rule.value?.name ?? 'Rule'}</h1>
    {#if rule.value}
      {@const of = rule.value}
      <div class="row">
        {#if !spaces.isPartitioned}<a class="button" href={route.to(['what-if'], { rule: of.name })}>What if …</a>{/if}
        <Act needs="limits.manage" onclick={() => changeLimit(of, rule.again)}>Change the limit …</Act>
        {#if of.declared && (of.declared.overridden || of.declared.limit === undefined)}<Act needs={MANAGE_APPS} onclick={() => resetApp(of.declared!.app, { rule: of.name }, () => (of.declared?.limit === undefined ? toList() : rule.again()))}>Reset …</Act>{/if}
        <Act needs="limits.manage" class="danger" onclick={() => deleteRule(of, toList)}>Delete …</Act>
      </div>
    {/if}
  </div>
  <Trouble of={rule} />
  {#if rule.value}
    <p>
      Allows {rule.value.adaptive ? 'up to' : ''} <b>{allowed(rule.value.limit, rule.value)}</b> {#if Object.keys(countedBy(rule.value)).length}for each <Pairs pairs={countedBy(rule.value)} />{/if}
      <Options rule={rule.value} />
      {#if rule.value.shared}<span class="pill">across all queues</span>{/if}
      {#if rule.value.mode === 'shadow'}<span class="pill">shadow mode: would have denied {count(rule.value.shadow_denials)}</span>{/if}
    </p>
    {#if rule.value.declared}<p><RuleOwner rule={rule.value} /></p>{/if}
    {#if rule.value.each}<p class="quiet">{periodStart(rule.value)}</p>{/if}
    {#if rule.value.adaptive}<AdaptedBuckets rule={rule.value} />{/if}
    <section class="card"><h2>Usage</h2><Buckets rule={rule.value.name} /></section>
    <section class="card">
      <div class="spread"><h2>Overrides: different limits for subsets</h2><Act needs="limits.manage" onclick={() => createOverride(rule.value!, overrides.again)}>New override …</Act></div>
      <Trouble of={overrides} />
      {#if others.length}
        <Table label="Overrides" isSlim>
          <thead><tr><th>Name</th><th>For</th><th class="number">Allows</th><th><span class="unseen">Actions</span></th></tr></thead>
          <tbody>
            {#each others as override (override.id)}
              <tr>
                <td class="name">{override.name}</td>
                <td>
                  <Pairs pairs={override.key_values} />
                  {#if override.anchor_date}<div class="quiet"><small>{periodStart({ ...rule.value, anchor_date: override.anchor_date })}</small></div>{/if}
                </td>
                <td class="number">{allowed(override.limit, rule.value)}</td>
                <td><div class="actions">
                  <Act needs="limits.manage" onclick={() => changeLimit(rule.value!, overrides.again, override)}>Change …</Act>
                  <Act needs="limits.manage" class="danger" onclick={() => deleteOverride(rule.value!, override, overrides.again)}>Delete …</Act>
                </div></td>
              </tr>
            {/each}
          </tbody>
        </Table>
      {:else if overrides.value}<p class="quiet">The same limit applies to all values.</p>{/if}
      {#if overrides.value?.next_page_token}<p class="quiet">These are the first 100 shares and overrides of {count(overrides.value.count?.total ?? 0)}.</p>{/if}
    </section>
    <section class="card">
      <div class="spread"><h2>Shares: guaranteed, and lent while idle</h2><Act needs="limits.manage" onclick={() => createShare(rule.value!, overrides.again)}>New share …</Act></div>
      {#if shares.length}
        <Table label="Shares" isSlim>
          <thead><tr><th>Name</th><th>For</th><th class="number">Guaranteed</th><th class="number">Used</th><th class="number">Borrowed</th><th><span class="unseen">Actions</span></th></tr></thead>
          <tbody>
            {#each shares as share (share.id)}
              <tr>
                <td class="name">{share.name}</td>
                <td><Pairs pairs={share.key_values} /></td>
                <td class="number">{amount(share.guarantee!, rule.value.unit)}</td>
                <td class="number">{share.used === undefined ? '' : count(share.used)}</td>
                <td class="number">{share.borrowed ? count(share.borrowed) : ''}</td>
                <td><div class="actions"><Act needs="limits.manage" class="danger" onclick={() => deleteOverride(rule.value!, share, overrides.again)}>Delete …</Act></div></td>
              </tr>
            {/each}
          </tbody>
        </Table>
      {:else if overrides.value}<p class="quiet">There are no shares.</p>{/if}
    </section>
    <Changes of="rule" id={rule.value.id} />
  {/if}
</div>
