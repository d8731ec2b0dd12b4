<!-- The rules, how full they are, and whether something would pass them. -->
<script lang="ts">
  import { allowed, changeLimit, countedBy, deleteRule } from '../actions/limits'
  import { createRule } from '../actions/new-rule'
  import { currentLimit, liveBreakers } from '../adaptive/adaptive'
  import Adapted from '../adaptive/Adapted.svelte'
  import Breakers from '../adaptive/Breakers.svelte'
  import Options from '../adaptive/Options.svelte'
  import { parseQuery, read, type Explanation, type Page, type Queue, type Rule } from '../lib/api'
  import { costsOf, ifGiven } from '../lib/inputs'
  import { live } from '../lib/live.svelte'
  import { route } from '../lib/route.svelte'
  import { pattern } from '../lib/pairs'
  import { count, inWindow, keyValuesOf } from '../lib/text'
  import Act from '../parts/Act.svelte'
  import Buckets from '../parts/Buckets.svelte'
  import Command from '../parts/Command.svelte'
  import LimitBar from '../parts/LimitBar.svelte'
  import Limited from '../parts/Limited.svelte'
  import Pages from '../parts/Pages.svelte'
  import Pairs from '../parts/Pairs.svelte'
  import QueryBar from '../parts/QueryBar.svelte'
  import Table from '../parts/Table.svelte'
  import Trouble from '../parts/Trouble.svelte'
  import RuleOwner from '../workers/RuleOwner.svelte'

  const rules = live(() => {
    const page_token = route.param('page') || undefined
    return (signal) =>
      read<Page<Rule>>('/limiter/rules/query', { order_by: [{ key: '_willow_limiter_rule_name' }], count: true, page_token }, signal)
  })
  const queues = live(() => async (signal) => (await read<Page<Queue>>('/queues/query', { limit: 1000 }, signal)).items.map(({ name }) => name), 60_000)
  const breakers = liveBreakers()
  const isAsked = $derived(Boolean(route.param('q') || route.param('queue')))
  const trial = live(() => {
    const [text = '', queue, costs, extra, most] = ['q', 'queue', 'costs', 'rule', 'most'].map((name) => route.param(name))
    return async (signal) => {
      if (!text && !queue) return undefined
      const pairs = keyValuesOf((await parseQuery(text, signal)) as Record<string, unknown>)
      if (!pairs) throw new Error('Name the value of each key, joined by “and”: repo = "willow" and branch = "main"')
      const key_values = queue ? { ...pairs, _willow_queue_name: queue } : pairs
      const rules = extra ? [{ name: 'the new rule', key_values: pattern(extra), limit: Number(most || 1) }] : undefined
      return read<Explanation>('/limiter/explain', { key_values, costs: ifGiven(costs, costsOf), rules }, signal)
    }
  })
  const go = (params: Record<string, string>) => (location.hash = route.with(params))
  const matched = $derived((trial.value?.rules ?? []).filter(({ verdict }) => verdict === 'matched'))
  const isOverShadow = $derived(matched.some(({ mode, limits }) => mode === 'shadow' && limits?.some(({ allowed }) => !allowed)))
</script>

<div class="stack">
  <h1>Limits</h1>
  <Breakers of={breakers.value} after={breakers.again} />
  <section class="card stack">
    <div><h2>Would this pass?</h2>
      <QueryBar label="Key values of the work" verb="Check" example={'repo = "willow" and branch = "main"'} facets="/limiter/counters/query/facets" error={trial.error} /></div>
    <div class="row quiet options">
      <label>As an item of
        <select value={route.param('queue')} onchange={(event) => go({ queue: event.currentTarget.value })}>
          <option value="">no queue</option>
          {#each new Set([...(queues.value ?? []), ...(route.param('queue') ? [route.param('queue')] : [])]) as name (name)}<option>{name}</option>{/each}
        </select></label>
      <label>With the costs
        <input value={route.param('costs')} placeholder="tokens=1500" size="12" onchange={(event) => go({ costs: event.currentTarget.value.trim() })} /></label>
      <div class="row">
        <label>With a new rule for each
          <input value={route.param('rule')} placeholder="repo=*" size="9" onchange={(event) => go({ rule: event.currentTarget.value.trim() })} /></label>
        <label>that allows
          <input type="number" min="0" value={route.param('most') || 1} onchange={(event) => go({ most: event.currentTarget.value })} /></label>
      </div>
    </div>
    {#if isAsked}
      <Trouble of={trial} />
      {#if trial.value && !trial.error}
        {#if trial.value.allowed}<p><strong class="pill done">Yes.</strong> {isOverShadow ? 'A rule in shadow mode would deny it.' : matched.length ? 'Every limit has capacity.' : 'No rule applies to these key values.'}</p>
        {:else}<div><p><strong class="pill failed">No.</strong></p><Limited by={trial.value.denied_by} /></div>{/if}
        {#if matched.length}
          <ul>
            {#each matched as rule (rule.name)}
              {#each rule.limits ?? [] as limit (limit)}
                <li>
                  <span>{rule.name}{#if limit.override_name}{' '}<span class="quiet">by its override {limit.override_name}</span>{/if}
                    {#if inWindow(limit)}<small class="quiet">{inWindow(limit)}</small>{/if}
                    {#if rule.mode === 'shadow'}<span class="pill">shadow</span>{/if}
                    {#if limit.allowed || rule.mode === 'shadow'}<Adapted of={limit} />{/if}</span>
                  <LimitBar used={limit.used} limit={currentLimit(limit)} unit={limit.unit} isInTheWay={!limit.allowed} />
                </li>
              {/each}
            {/each}
          </ul>
        {/if}
      {/if}
    {/if}
  </section>
  <section class="card"><h2>The tightest limits</h2><Buckets most={8} /></section>
  <section class="card">
    <div class="spread"><h2>Rules</h2><Act needs="limits.manage" onclick={() => createRule(rules.again)}>New rule …</Act></div>
    <Trouble of={rules} />
    {#if rules.value?.items.length}
      <Table label="Rules" isSlim>
        <thead><tr><th>Name</th><th>For each</th><th class="number">Allows</th><th class="number">Overrides</th><th><span class="unseen">Actions</span></th></tr></thead>
        <tbody>
          {#each rules.value.items as rule (rule.id)}
            <tr>
              <td class="name"><a href={route.to(['limits', rule.id])}>{rule.name}</a> {#if rule.mode === 'shadow'}<span class="pill" title="It denies nothing, and counts what it would deny">shadow: would have denied {count(rule.shadow_denials)}</span>{/if}
                <Options {rule} />
                {#if rule.declared}<div><small><RuleOwner {rule} /></small></div>{/if}</td>
              <td>{#if Object.keys(countedBy(rule)).length}<Pairs pairs={countedBy(rule)} />{/if} {#if rule.shared}<span class="pill">across all queues</span>{/if}</td>
              <td class="number">{allowed(rule.limit, rule)}</td>
              <td class="number" class:none={!rule.overrides}>{count(rule.overrides)}</td>
              <td><div class="actions"><Act needs="limits.manage" onclick={() => changeLimit(rule, rules.again)}>Change …</Act>
                <Act needs="limits.manage" class="danger" onclick={() => deleteRule(rule, rules.again)}>Delete …</Act></div></td>
            </tr>
          {/each}
        </tbody>
      </Table>
      <Pages of={rules.value} one="rule" />
    {:else if rules.value}
      <p>There is no rule yet. This one allows one build per branch:</p>
      <Command text="willow rule create one-build-per-branch 'repo=*' 'branch=*' --limit 1" />
    {/if}
  </section>
</div>

<style>
  ul { list-style: none; margin: 0; padding: 0; display: grid; grid-template-columns: minmax(0, 1fr) 12rem minmax(8rem, max-content); gap: .5rem 1rem; }
  li { display: grid; grid-column: 1 / -1; grid-template-columns: subgrid; align-items: center; }
  .options { gap: .5rem 2.5rem; font-size: .87rem; margin-top: -.4rem; }
  label { max-width: 100%; }
  label select { max-width: min(14rem, 100%); }
  label input, label select { padding: .15rem .5rem; color: var(--text); }
  input[type='number'] { width: 5rem; }
  @media (max-width: 40rem) {
    ul { grid-template-columns: minmax(0, 1fr) max-content; }
    li > span { grid-column: 1 / -1; }
  }
</style>
