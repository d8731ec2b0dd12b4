// Data for tests and pictures: a company in which work waits for every kind of cause.
import { randomUUID } from 'node:crypto'
import { call, until } from './servers.mjs'

const ANY = { any: true }
const HOUR = 3_600_000
const times = (number, make) => Array.from({ length: number }, (_, index) => make(index))

/** Adds a queue with items. `pairs` makes the key values of each. */
export async function addQueue(url, name, number = 0, pairs = () => ({ kind: 'any' }), settings = {}) {
  await call(url, '/v1/queues', { name, ...settings })
  const path = `/v1/queues/${encodeURIComponent(name)}`
  if (number) await call(url, `${path}/items/batch`, { items: times(number, (index) => ({ key_values: pairs(index) })) })
  return path
}

/** An adaptive rule `partner`, and a queue `webhooks` with calls to these hosts. Returns how to run those of one host. */
export async function addPartner(url, hosts, { limit = 40, items = 100 } = {}) {
  await call(url, '/v1/limiter/rules', { name: 'partner', key_values: { host: ANY }, limit, adaptive: true })
  const path = await addQueue(url, 'webhooks')
  const add = (host, number) => call(url, `${path}/items/batch`, { items: times(number, () => ({ key_values: { host } })) })
  for (const host of hosts) await add(host, items)
  /** Starts up to `most` items, and settles each as `outcome` says: with a signal, or else as a success, which a new item replaces. */
  return async function round(host, most, outcome = () => undefined) {
    const query = { where: { host: { eq: host } } }
    const { items } = await call(url, `${path}/dequeue`, { consumer: 'sender-1', lease_ms: HOUR, query, max_items: most })
    const signals = items.map((_, index) => outcome(index, items.length))
    const settlements = items.map(({ item, lease_token }, index) => ({ item, lease_token, action: signals[index] ? 'snooze' : 'ack', ...signals[index] }))
    if (items.length) await call(url, `${path}/settle`, { items: settlements })
    const done = signals.filter((signal) => !signal).length
    if (done) await add(host, done)
  }
}

/** For pictures: one host whose capacity changes and which has an outage, one that stays down, and a paced rule. This takes 40 seconds. */
export async function fillAdaptive(url) {
  const round = await addPartner(url, ['api.acme.example', 'hooks.globex.example'])
  // A service refuses sooner than it answers.
  const upTo = (capacity) => (index, started) => (index < started - capacity ? { signal: 'overloaded' } : undefined)
  const down = () => ({ signal: 'down' })
  for (const [ms, outcome] of [[10_000, upTo(24)], [8000, upTo(12)], [8000, down], [14_000, upTo(24)]]) {
    for (const end = Date.now() + ms; Date.now() < end; await new Promise((resolve) => setTimeout(resolve, 100))) await round('api.acme.example', 40, outcome)
    await round('hooks.globex.example', 40, outcome === down ? () => ({ signal: 'down', retry_after_ms: 600_000 }) : upTo(9))
  }
  await call(url, '/v1/queues/webhooks/dequeue', { consumer: 'sender-1', lease_ms: HOUR, max_items: 40 })
  await call(url, '/v1/limiter/rules', { name: 'mail', key_values: { team: ANY }, limit: 100, per_ms: 24 * HOUR, burst: 3 })
  await call(url, `${await addQueue(url, 'mails', 20, () => ({ team: 'billing' }))}/dequeue`, { lease_ms: HOUR, max_items: 20 })
}

/** A program that has a lock, or waits for it until the server stops. */
export async function lock(url, owner, key_values, wait_ms) {
  const { session } = await call(url, '/v1/sessions', { owner, ttl_ms: HOUR })
  const got = call(url, '/v1/locks', { key_values, session, wait_ms })
  if (!wait_ms) return got
  got.catch(() => {})
  await until(`${owner} is in line`, async () => (await call(url, '/v1/locks/query', {})).items.some(({ waiters }) => waiters.some((waiter) => waiter.owner === owner)))
}

/** Two workers that wait for each other, until the server stops. One waits for a lock, the other for a limit that was lowered. */
export async function addCircle(url) {
  const wait = (path, within, body) => {
    const headers = { 'content-type': 'application/json', 'willow-within': within }
    fetch(url + path, { method: 'POST', headers, body: JSON.stringify({ ...body, wait_ms: HOUR }) }).catch(() => {})
  }
  const [pool, database] = [{ cluster: 'staging' }, { database: 'users' }]
  await call(url, '/v1/limiter/rules', { name: 'test-clusters', key_values: { cluster: ANY }, limit: 2 })
  const tests = await addQueue(url, 'smoke-tests', 3, (index) => ({ ...pool, suite: ['login', 'search', 'checkout'][index] }))
  const [{ item }] = (await call(url, `${tests}/dequeue`, { consumer: 'tester-3', lease_ms: HOUR })).items
  const { hold } = await call(url, '/v1/limiter/counters/increment', { key_values: pool, owner: 'ann', hold: { ttl_ms: HOUR } })
  const { session, locks } = await call(url, '/v1/locks', { key_values: database, owner: 'migrator-1', ttl_ms: HOUR })
  wait('/v1/locks', `item:${item}`, { key_values: database, owner: 'tester-3', ttl_ms: HOUR })
  wait('/v1/limiter/counters/increment', `lock:${locks[0].lock}:${locks[0].token}:${session.slice(-8)}`, { key_values: pool, owner: 'migrator-1', hold: { ttl_ms: HOUR } })
  await until('both wait', async () => (await call(url, `${tests}/items/${item}/chain`)).links.length === 2)
  await call(url, '/v1/limiter/rules/test-clusters', { mode: 'enforce', limit: 1 }, 'PUT')
  await call(url, '/v1/limiter/holds/release', { hold: hold.id })
  await until('it is a circle', async () => (await call(url, '/v1/deadlocks')).circles.length)
  return { item, lock: locks[0].lock }
}

/** Fills an empty server with so many queues. The first ten causes are of all kinds. */
export async function fillCompany(url, queues = 40) {
  const rule = (name, key_values, limit) => call(url, '/v1/limiter/rules', { name, key_values, limit })
  const take = (path, consumer) => call(url, `${path}/dequeue`, { consumer, lease_ms: HOUR })
  await rule('gpus', { pool: ANY }, 4)
  await rule('one-per-customer', { customer: ANY }, 1)
  await rule('no-windows', { os: 'windows' }, 0)

  const trainings = await addQueue(url, 'trainings', 124, (index) => ({ pool: 'a100', model: `ranker-${index % 7}` }))
  for (const number of [1, 2, 3, 4]) await take(trainings, `gpu-host-${number}`)
  await addQueue(url, 'evaluations', 46, (index) => ({ pool: 'a100', suite: `s${index % 3}` }))
  await addQueue(url, 'thumbnails', 95, (index) => ({ size: ['small', 'large'][index % 2] }))
  await call(url, `${await addQueue(url, 'mails', 71, () => ({ kind: 'newsletter' }))}/pause`, {})
  const deployments = await addQueue(url, 'deployments', 33, (index) => ({ env: 'prod', service: `service-${index % 5}` }))
  await call(url, `${deployments}/taints`, { query: { where: { env: { eq: 'prod' } } }, taints: [{ key: 'frozen', effect: 'NoSchedule' }] }, 'PUT')
  await take(await addQueue(url, 'ledger', 25, () => ({ account: 4711 }), { defaults: { in_order: true } }), 'bookkeeper')
  await take(await addQueue(url, 'exports', 13, () => ({ customer: 'acme' })), 'exporter-2')
  for (const name of ['imports', 'invoices', 'reports']) await addQueue(url, name, 3, () => ({ customer: 'acme' }))
  const many = { arch: 'x86_64', region: 'eu-central-1', compiler: 'msvc', profile: 'release', repo: 'shop', team: 'web', cache: true, cpu: 8, os: 'windows' }
  await addQueue(url, 'builds', 14, (index) => ({ ...many, branch: `fix-${index % 4}`, step: index, commit: (0x4be2a1 * (index + 3)).toString(16) }))
  await take(await addQueue(url, 'videos', 9, (index) => ({ video: index })), 'encoder-1')
  for (const number of times(Math.max(0, queues - 12), (index) => index + 1)) await addQueue(url, `webhooks-${number}`, number % 3)

  const database = { database: 'orders', task: 'migration' }
  await lock(url, 'deployer-7', database)
  for (const owner of ['deployer-8', 'release-bot@ci', 'nightly-backup', 'ann']) await lock(url, owner, database, HOUR)
  await until('the overview knows it', async () => (await call(url, '/v1/overview')).causes?.find(({ lock }) => lock)?.waiting === 4)
}

export const TRACEBACK = 'Traceback (most recent call last):\n  File "worker.py", line 41, in summarize\n    reply = llm.complete(page.text)\nTimeoutError: the model did not answer'

/** Takes so many items of a queue, and settles each with the fields that `how` returns. Returns their ids. */
export async function work(url, queue, number, how) {
  const ids = []
  while (ids.length < number) {
    const request = { consumer: 'worker-1', lease_ms: HOUR, wait_ms: 60_000, max_items: Math.min(100, number - ids.length) }
    const { items } = await call(url, `/v1/queues/${queue}/dequeue`, request)
    await call(url, `/v1/queues/${queue}/settle`, { items: items.map((one) => ({ item: one.item, lease_token: one.lease_token, ...how(one) })) })
    ids.push(...items.map(({ item }) => item))
  }
  return ids
}

/** A document pipeline: an item group of which 3 pages have failed, a summary that waits for it, and a tenant that is out of tokens. */
export async function fillPipeline(url, total = 10_000, done = 7210) {
  const post = (path, ...rest) => call(url, `/v1${path}`, ...rest)
  const add = async (queue, item) => (await post(`/queues/${queue}/items`, item)).item
  for (const name of ['pages', 'summaries', 'chats']) await addQueue(url, name)
  const group = { tenant: 'acme', doc: 7 }
  for (const key_values of [{ tenant: 'globex', doc: 12 }, group]) await post('/item-groups', { key_values })
  const pages = times(total, (page) => ({ key_values: { tenant: 'acme' }, data: { page }, costs: { tokens: 1500 }, group, retry_position: 'front' }))
  while (pages.length) await post('/queues/pages/items/batch', { items: pages.splice(0, 500) })
  await post('/item-groups/seal', { key_values: group })
  const summary = await add('summaries', { key_values: group, after: [{ group }] })
  const failure = { action: 'nack', reason: 'the model did not answer', traceback: TRACEBACK }
  const success = ({ data }) => ({ action: 'ack', output: { summary: `Summary of page ${data.page}` }, used: { tokens: 212 } })
  const [finished] = await work(url, 'pages', 1, () => ({ ...failure, delay_ms: 0 }))
  await work(url, 'pages', done + 3, (one) => ([2, 5, 60].includes(one.data.page) ? { ...failure, give_up: true } : success(one)))

  await post('/limiter/rules', { name: 'chat-tokens', key_values: { _willow_queue_name: 'chats', tenant: ANY }, unit: 'tokens', limit: 10_000, per_ms: 24 * HOUR })
  const chat = (tenant, tokens) => add('chats', { key_values: { tenant }, data: { prompt: 'Hello' }, costs: { tokens }, max_runtime_ms: HOUR })
  await chat('acme', 9600)
  await work(url, 'chats', 1, () => ({ action: 'ack' }))
  const snoozed = await chat('globex', 800)
  await work(url, 'chats', 1, () => ({ action: 'snooze', delay_ms: HOUR, pause_key: 'tenant', checkpoint: { turn: 4 }, progress: '40%' }))
  const [limited, paused] = [await chat('acme', 1500), await chat('globex', 300)]

  await post('/limiter/rules', { name: 'plan', key_values: { customer: ANY }, unit: 'tokens', limit: 5_000_000, each: 'month' })
  await post('/limiter/rules/plan/overrides', { name: 'acme', key_values: { customer: 'acme' }, limit: 20_000_000, anchor_date: '2026-01-17' })
  await post('/limiter/counters/increment', { key_values: { customer: 'acme' }, costs: { tokens: 12_345_678 } })
  for (const kind of ['digest', 'cleanup']) await post('/queues/summaries/schedules', { cron: ['0 2 1 * *'], item: { key_values: { kind } } }, 'PUT')
  await post('/queues/summaries/schedules/pause', { key_values: { kind: 'cleanup' } })
  return { summary, finished, snoozed, limited, paused }
}

/** Registers a worker with all tasks of a declaration, for ten minutes: the longest lease. */
export function register(url, name, slots, declaration, running = {}) {
  const tasks = declaration.tasks.map(({ name, queue = 'tasks' }) => ({ queue, task: name, running: running[name] }))
  return call(url, `/v1/workers/${randomUUID()}`, { name, slots, tasks, declaration, lease_ms: 600_000 }, 'PUT')
}

/** Two apps that disagree about a shared limit. One is in a rollout, has changes by an operator, and jobs of a removed task. */
export async function fillFleet(url) {
  const post = (path, ...rest) => call(url, `/v1${path}`, ...rest)
  const documents = (version, limit) => ({
    app: 'documents',
    version,
    tasks: [
      { name: 'summarize', max_attempts: 1, on_failure: { task: 'notify' }, limits: [{ limit, per: ['tenant'] }, { limit: 8, name: 'openai' }] },
      ...['clean_up', 'digest', 'merge', 'notify', 'split'].map((name) => ({ name })),
    ],
    schedules: [
      { queue: 'tasks', item: { key_values: { task: 'clean_up' } }, cron: ['0 3 1 * *'], if_overlapping: 'skip' },
      { queue: 'tasks', item: { key_values: { task: 'digest' } }, cron: ['0 8 1 * *'], time_zone: 'Europe/Berlin' },
    ],
  })
  await register(url, 'documents-5d9c-x7k2p', 16, documents('1.4.2', 6))
  await register(url, 'documents-7f4b-9wq1m', 16, documents('1.5.0', 3), { summarize: 4, notify: 1 })
  await register(url, 'documents-7f4b-c3ht8', 16, documents('1.5.0', 3))
  await register(url, 'chat-0', 4, { app: 'chat', version: 'c81e728d', tasks: [{ name: 'reply', queue: 'chats', limits: [{ limit: 20, name: 'openai' }] }] })
  await post('/limiter/rules/tasks.summarize.concurrency.per-tenant', { mode: 'enforce', limit: 5 }, 'PUT')
  await post('/queues/tasks/schedules', { item: { key_values: { task: 'clean_up' } }, cron: ['30 4 1 * *'], if_overlapping: 'skip' }, 'PUT')

  const key_values = { task: 'summarize', tenant: 'acme' }
  const take = async (task, max_items) => {
    const request = { consumer: 'documents-7f4b-9wq1m', version: '1.5.0', query: { where: { task: { eq: task } } }, max_items, lease_ms: HOUR, wait_ms: 600_000 }
    return (await post('/queues/tasks/dequeue', request)).items
  }
  await post('/queues/tasks/items', { key_values, data: { page: 41 }, declared: {} })
  const [{ item: failed, lease_token }] = await take('summarize', 1)
  await post('/queues/tasks/settle', { items: [{ item: failed, lease_token, action: 'nack', reason: 'TimeoutError: the model did not answer', traceback: TRACEBACK }] })
  const [{ item: handler }] = await take('notify', 1)
  const items = times(4, (page) => ({ key_values, data: { page }, declared: {} }))
  const merge = { queue: 'tasks', item: { key_values: { task: 'merge', tenant: 'acme' } } }
  const { group } = await post('/queues/tasks/maps', { key_values: { task: 'summarize', map: 7 }, items, total: 4, merge })
  await take('summarize', 4)
  // A free slot, until the server stops.
  take('split', 1).catch(() => {})
  await post('/queues/tasks/items/batch', { items: times(12, () => ({ key_values: { task: 'thumbnail', tenant: 'globex' }, declared: {} })) })
  return { failed, handler, merge: group.merge.item }
}
