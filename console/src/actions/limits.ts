/** What can be done with rules. */
import { ask, askAfter, type After, type Field, type Question } from '../lib/ask.svelte'
import { change, read, type Bucket, type ChainLink, type KeyValues, type Override, type Page, type Rule } from '../lib/api'
import { limitOf, wholeNumber } from '../lib/inputs'
import { inWords, isAny, pairsText, pairWords, pattern, QUEUE, WAITING } from '../lib/pairs'
import { command } from '../lib/shell'
import { amount, count, inWindow, periodStart, plain } from '../lib/text'
import { stepOf } from '../lib/what-if'
import { ADAPTIVE, BURST, flowControlOf, flowOptions, flowRequest, flowText, PACE } from './flow-control'

type Limit = Rule['limit']
type Counted = Pick<Rule, 'key_values' | 'each' | 'per_ms' | 'unit'>

/** A limit of a rule in words, such as `2 at once` or `100 tokens in 1 min`. */
export function allowed(limit: Limit, rule: Counted): string {
  if (limit === 'unlimited') return rule.unit ? `any number of ${rule.unit}` : 'any number'
  return Number(limit) ? `${amount(Number(limit), rule.unit)} ${inWindow(rule) || (WAITING in rule.key_values ? 'waiting' : 'at once')}` : rule.unit ? `no ${rule.unit}` : 'nothing'
}

/** The keys whose values a rule counts separately. A shared rule matches any queue, but has one count for all. */
export const countedBy = ({ key_values, shared }: Rule): KeyValues => Object.fromEntries(Object.entries(key_values).filter(([key]) => !shared || key !== QUEUE))

export const LIMIT: Field = { label: 'Limit', help: 'A number, or “unlimited”' }
export const ANCHOR: Field = { label: 'Anchor date', kind: 'date', help: 'Optional: a day on which it resets', isOptional: true }
export const canHaveAnchor = (period = '') => ['week', 'month', 'year'].includes(period)
const pathOf = (rule: Rule) => `/limiter/rules/${rule.id}`
/** Changes a limit. Returns a sentence, with a space before it, if isolated queues do not follow. */
async function changeHere(...request: Parameters<typeof change>): Promise<string> {
  return missed(await change<Pick<Rule, 'missed_queues'>>(...request))
}
export const missed = ({ missed_queues }: Pick<Rule, 'missed_queues'>) => (missed_queues?.length ? ` This has no effect on isolated queues: ${missed_queues.join(', ')}.` : '')
const instead = (rule: Rule, pairs: KeyValues, limit: string, before: Limit) =>
  `Allows ${allowed(limitOf(limit), rule)} for ${inWords(pairs)}, instead of ${before === 'unlimited' ? 'any number' : Number(before) ? count(Number(before)) : 'nothing'}.`

/** Changes the limit of a rule, or of one of its overrides. */
function changing(rule: Rule, override: Override | undefined, value: Limit, after: After): Question & Required<Pick<Question, 'effect' | 'run'>> {
  const { name, key_values, limit: before, revision } = override ?? rule
  return {
    title: `Change the limit of ${override ? `the override ${name}` : name}`,
    text: `This takes effect immediately. Work that already exceeds a lower limit is not stopped.${rule.declared && !override ? ` Your value replaces that of ${rule.declared.app}, also after deployments, until you reset it.` : ''}`,
    verb: 'Change',
    fields: [{ ...LIMIT, value: String(value) }],
    effect: (limit) => instead(rule, key_values, limit, before),
    command: (limit) => command(override ? 'override update' : 'rule update', override ? [rule.name, name] : [name], { limit: limit || '…' }),
    run: async (text) => {
      const limit = limitOf(text)
      const note = override
        ? await changeHere('PUT', `${pathOf(rule)}/overrides/${override.id}`, { limit }, { revision })
        : await changeHere('PUT', pathOf(rule), { mode: rule.mode, limit }, { revision })
      return `${name} now allows ${allowed(limit, rule)}.${note}`
    },
    after,
  }
}

/** Changes the limit of a rule, and whether it adapts and paces. */
function changingRule(rule: Rule, value: Limit, after: After): Question {
  const { name, key_values, mode, revision } = rule
  const hasWindow = Boolean(inWindow(rule))
  const flowOf = (inputs: string[]) => flowControlOf(hasWindow, ...inputs)
  const request = (limit: string, flow: string[]) => ({ mode, limit: limitOf(limit), ...flowRequest(flowOf(flow), rule) })
  return {
    ...changing(rule, undefined, value, after),
    fields: [
      { ...LIMIT, value: String(value) },
      { ...ADAPTIVE, value: rule.adaptive ? 'yes' : '', isAsked: () => !(WAITING in key_values) },
      { ...PACE, value: rule.pace ? 'yes' : '', isAsked: (_limit, adaptive) => hasWindow && !adaptive },
      { ...BURST, value: (rule.burst ?? 1) > 1 ? String(rule.burst) : '', isAsked: (_limit, adaptive, pace) => hasWindow && Boolean(adaptive || pace) },
    ],
    effect: (limit, ...flow) =>
      (request(limit, flow).limit === rule.limit ? `Allows ${allowed(rule.limit, rule)} for ${inWords(key_values)}.` : instead(rule, key_values, limit, rule.limit)) + flowText(hasWindow, flowOf(flow)),
    command: (limit, ...flow) => command('rule update', [name], { limit: limit || '…', ...flowOptions(flowOf(flow), rule) }),
    run: async (limit, ...flow) => {
      const note = await changeHere('PUT', pathOf(rule), request(limit, flow), { revision })
      return `${name} now allows ${allowed(limitOf(limit), rule)}.${flowText(hasWindow, flowOf(flow))}${note}`
    },
  }
}

export const changeLimit = (rule: Rule, after: After, override?: Override, limit = (override ?? rule).limit) =>
  ask(override ? changing(rule, override, limit, after) : changingRule(rule, limit, after))

export function deleteRule(rule: Rule, after: After) {
  ask({
    title: `Delete the rule ${rule.name}`,
    text: `Work that it held back can start immediately. Its overrides are deleted, too. Isolated queues keep their copies.${rule.declared?.limit === undefined ? '' : ` It returns when a worker of ${rule.declared.app} starts.`}`,
    verb: 'Delete',
    isDangerous: true,
    command: () => command('rule delete', [rule.name]),
    run: async () => {
      await change('DELETE', pathOf(rule))
      return `${rule.name} is deleted.`
    },
    after,
  })
}

/** An override and a share have all keys of their rule. The user names only what differs. */
function partOf(rule: Rule, text: string): KeyValues {
  const pairs = { ...rule.key_values, ...pattern(text) }
  if (pairWords(pairs).join() === pairWords(rule.key_values).join()) {
    throw new Error('This would apply to all values. Specify a value, or change the limit of the rule itself.')
  }
  return pairs
}

/** The same for the command, which is also shown while the text is not finished. */
function partWords(rule: Rule, text: string): string[] {
  try {
    return pairWords(partOf(rule, text))
  } catch {
    return ['']
  }
}

function partField({ key_values }: Rule, otherwise: string): Field {
  const key = Object.keys(key_values).findLast((key) => isAny(key_values[key]))
  return { label: 'For', example: key ? `${key}=…` : otherwise, help: 'Only the key values that differ. The others come from the rule.' }
}

/** A name for a part of a rule, from the values that set it apart. */
function nameOf(rule: Rule, pairs: KeyValues): string {
  const own = Object.entries(pairs).filter(([key, value]) => !(key in rule.key_values) || (isAny(rule.key_values[key]) && !isAny(value)))
  return own.map(([key, value]) => (isAny(value) ? key : plain(value))).join('-').slice(0, 40)
}

async function addOverride(rule: Rule, name: string, key_values: KeyValues, limit: string, anchor_date?: string): Promise<string> {
  const created = await change<Override>('POST', `${pathOf(rule)}/overrides`, { name, key_values, limit: limitOf(limit), anchor_date })
  const { overlaps } = created
  return `The override ${name} is active.${overlaps.length ? ` Where ${overlaps.join(', ')} also applies, the lower limit is enforced.` : ''}${missed(created)}`
}

export function createOverride(rule: Rule, after: After) {
  ask({
    title: `New override of ${rule.name}`,
    text: `The rule allows ${allowed(rule.limit, rule)} for ${inWords(rule.key_values)}. An override sets a different limit for a subset, effective immediately.`,
    verb: 'Create',
    fields: [{ label: 'Name' }, partField(rule, 'branch=main'), LIMIT, { ...ANCHOR, isAsked: () => canHaveAnchor(rule.each) }],
    effect: (_name, pairs, limit, anchor_date) =>
      instead(rule, partOf(rule, pairs), limit, rule.limit) + (anchor_date && ` ${periodStart({ ...rule, anchor_date })} Earlier usage is not counted.`),
    command: (name, pairs, limit, anchor) => command('override create', [rule.name, name, ...partWords(rule, pairs)], { 'limit': limit || '…', 'anchor-date': anchor || undefined }),
    run: (name, pairs, limit, anchor) => addOverride(rule, name, partOf(rule, pairs), limit, anchor || undefined),
    after,
  })
}

/** Raises a limit that is full: where it comes from, or only for its key values. */
async function raising(full: Pick<Bucket, 'rule' | 'override' | 'key_values' | 'used'>, after: After): Promise<Question> {
  const rule = await read<Rule>(`/limiter/rules/${full.rule}`)
  const found = full.override ? await read<Override>(`${pathOf(rule)}/overrides/${full.override}`) : undefined
  // A share has no limit of its own.
  const override = found?.guarantee === undefined ? found : undefined
  // After a limit was lowered, more is used than it allows.
  const reached = Math.max(Number((override ?? rule).limit), full.used)
  const more = reached + stepOf(rule, reached)
  const all = { ...changing(rule, override, more, after), title: `Raise the limit of ${override ? `the override ${override.name}` : rule.name}`, verb: 'Raise' }
  // Long values are not in the answer.
  const isWhole = Object.keys(rule.key_values).every((key) => key in full.key_values)
  if (found || !isWhole || !Object.values(rule.key_values).some(isAny)) return all
  const pairs = Object.fromEntries(Object.keys(rule.key_values).map((key) => [key, full.key_values[key]!]))
  return {
    ...all,
    text: 'This takes effect immediately.',
    fields: [
      { ...LIMIT, value: String(more) },
      { label: 'For', choices: [['one', `only ${inWords(pairs)}`], ['all', `all: ${inWords(rule.key_values)}`]] },
      { label: 'Name of the new override', value: nameOf(rule, pairs), isAsked: (_limit, who) => who === 'one' },
    ],
    effect: (limit, who) => (who === 'one' ? instead(rule, pairs, limit, rule.limit) : all.effect(limit)),
    command: (limit, who, name) => (who === 'one' ? command('override create', [rule.name, name, ...pairWords(pairs)], { limit: limit || '…' }) : all.command(limit)),
    run: (limit, who, name) => (who === 'one' ? addOverride(rule, name, pairs, limit) : all.run(limit)),
  }
}

export const allowMore = (full: Bucket, after: After) => askAfter(raising(full, after))

/** A chain does not say whether its limit comes from an override. The list of limits does. */
export function allowMoreOf(awaited: NonNullable<ChainLink['limit']>, after: After) {
  const where = Object.fromEntries(Object.entries({ ...awaited.key_values, _willow_rule: awaited.rule_name }).map(([key, eq]) => [key, { eq }]))
  const isIt = ({ key_values, limit, adaptive }: Bucket) => [limit, adaptive?.limit].includes(awaited.limit) && pairsText(key_values) === pairsText(awaited.key_values)
  askAfter(read<Page<Bucket>>('/limiter/buckets/query', { where }).then(({ items }) => raising(items.find(isIt) ?? awaited, after)))
}

export function createShare(rule: Rule, after: After) {
  const request = (pairs = '', guarantee = '') => {
    const key_values = partOf(rule, pairs)
    return { name: nameOf(rule, key_values), key_values, limit: 'unlimited', guarantee: wholeNumber(guarantee) }
  }
  ask({
    title: `New share of ${rule.name}`,
    text: 'This part of the limit is guaranteed. Others can borrow it while it is idle, and are asked to return it when it is needed.',
    verb: 'Create',
    fields: [{ ...partField(rule, ''), example: 'team=search' }, { label: 'Guaranteed amount' }],
    effect: (...inputs) => `Guarantees ${amount(request(...inputs).guarantee, rule.unit)} to ${inWords(request(...inputs).key_values)}.`,
    command: (pairs, guarantee) => command('share create', [rule.name, ...partWords(rule, pairs)], { guarantee: guarantee || '…' }),
    run: async (...inputs) => {
      const share = request(...inputs)
      const note = await changeHere('POST', `${pathOf(rule)}/overrides`, share)
      return `${share.guarantee} of ${rule.name} are guaranteed to ${share.name}.${note}`
    },
    after,
  })
}

export function deleteOverride(rule: Rule, override: Override, after: After) {
  const [noun, then] =
    override.guarantee === undefined ? ['override', `Then the limit of ${rule.name} applies again.`] : ['share', 'Its guarantee is removed.']
  ask({
    title: `Delete the ${noun} ${override.name}`,
    text: then,
    verb: 'Delete',
    isDangerous: true,
    command: () => command(`${noun} delete`, [rule.name, override.name]),
    run: async () => {
      await change('DELETE', `${pathOf(rule)}/overrides/${override.id}`)
      return `${override.name} is deleted.`
    },
    after,
  })
}
