// Takes pictures of the console, with real servers.
//
//   npm run pictures -- FOLDER [PATTERN]   all screens, light and dark, in three widths; or those whose file names match
//   npm run pictures -- --docs [PATTERN]   the pictures of the documents; or those whose names match
import { join } from 'node:path'
import { fillIn, launch, openPage } from './tests/browser.mjs'
import { fillIncident } from './tests/incident.mjs'
import { addCircle, fillAdaptive, fillCompany, fillFleet, fillPipeline } from './tests/scenes.mjs'
import { call, start, startEmpty, until } from './tests/servers.mjs'

const [folder, pattern = ''] = process.argv.slice(2)
if (!folder) throw new Error('Name a folder, or --docs')
const WIDTHS = [390, 768, 1440]
/** Attempts that `willow dev` has ended before its pictures are taken. */
const ENDED = 40

const first = async (url, path, query = {}) => (await call(url, `/v1${path}/query`, query)).items[0]
const blocked = async (url) => `#/queues/builds/item/${(await first(url, '/queues/builds/items', { where: { os: { eq: 'windows' }, branch: { eq: 'fix-typo' } } })).id}`
const retried = async (url) => `#/queues/checks/item/${(await until('a check is tried again', () => first(url, '/queues/checks/history', { where: { _willow_attempt: { eq: 2 } } }))).item}`
const waiting = async (url, queue, where) => `#/queues/${queue}/item/${(await first(url, `/queues/${queue}/items`, { where: { ...where, _willow_state: { eq: 'waiting' } } })).id}`
const form = (button, fields) => (page) => fillIn(page, page.getByRole('button', { name: button }).first(), fields)
/** The ids of the items of the pipeline, or of the fleet. */
let ids

/** For each server: the name of a picture, its address, and what to do there. */
const SCREENS = {
  empty: [
    ['empty', ''],
    ['no-workers', '#/workers'],
    ['access', '#/access'],
    ['first-identity', '#/access', form('Enable access control')],
    ['new-queue', '', async (page) => (await form('New queue', { Name: 'builds' })(page)).getByText('More settings').click()],
  ],
  company: [
    ['crowded', ''],
    ['allow-more', '', form('Raise limit')],
    ['queues', '#/queues'],
    ['many-keys', '#/queues/builds/items'],
    ['locks', '#/locks'],
    ['lock', async (url) => `#/locks/${(await first(url, '/locks')).id}`],
    ['new-schedule', '#/queues/exports/schedules', form('New schedule', { 'Key values': 'kind=nightly' })],
    ['schedules', async (url) => (await call(url, '/v1/queues/mails/schedules', { cron: ['0 2 * * *'], time_zone: 'Europe/Berlin', item: { key_values: { kind: 'digest' } } }, 'PUT')) && '#/queues/mails/schedules'],
  ],
  circle: [
    ['circle', '', (page) => page.getByRole('button', { name: 'Show the deadlock' }).click()],
    ['running-item', async (url) => `#/queues/smoke-tests/item/${(await first(url, '/queues/smoke-tests/items', { where: { _willow_state: { eq: 'in_flight' } } })).id}`],
  ],
  pipeline: [
    ['item-groups', '#/item-groups'],
    ['item-group', '#/item-groups/tenant=acme doc=7'],
    ['new-item-group', '#/item-groups', form('New item group', { 'Key values': 'doc=8' })],
    ['finished-items', '#/queues/pages/finished'],
    ['finished-item', () => `#/queues/pages/item/${ids.finished}`],
    ['waits-for-group', () => `#/queues/summaries/item/${ids.summary}`],
    ['waits-for-tokens', () => `#/queues/chats/item/${ids.limited}`],
    ['snoozed', () => `#/queues/chats/item/${ids.snoozed}`],
    ['costs', '#/queues/chats/items'],
    ['timed-pause', '#/queues/chats/items', form('Pause', { Duration: '60s' })],
    ['new-item', '#/queues/chats/items', async (page) => (await form('Add an item', { 'Key values': 'tenant=acme' })(page)).getByText('More settings').click()],
    ['units', '#/limits?q=tenant = "acme"&queue=chats&costs=tokens=1500'],
    ['quota', '#/limits/plan'],
    ['new-quota', '#/limits', async (page) => (await form('New rule', { 'Name': 'yearly', 'For each': 'customer=*', 'Limit': '5000000', 'Unit': 'tokens' })(page)).getByLabel('Type').selectOption('year')],
    ['paused-schedule', '#/queues/summaries/schedules'],
    ['change-schedule', '#/queues/summaries/schedules', form('Change')],
  ],
  fleet: [
    ['workers', '#/workers'],
    ['unserved', ''],
    ['reset-app', '#/workers', form('Reset operator changes')],
    ['declared-rules', '#/limits'],
    ['declared-rule', '#/limits/tasks.summarize.concurrency.per-tenant'],
    ['declared-schedules', '#/queues/tasks/schedules'],
    ['versioned-attempts', () => `#/queues/tasks/item/${ids.failed}`],
    ['failure-handler', () => `#/queues/tasks/item/${ids.handler}`],
    ['unserved-job', async (url) => `#/queues/tasks/item/${(await first(url, '/queues/tasks/items', { where: { task: { eq: 'thumbnail' } } })).id}`],
    ['map', '#/item-groups/map=7 task=summarize'],
  ],
  adaptive: [
    ['adaptive', '#/limits/partner'],
    ['breaker', ''],
    ['adaptive-rules', '#/limits?q=host = "hooks.globex.example"'],
    ['waits-for-breaker', (url) => waiting(url, 'webhooks', { host: { eq: 'hooks.globex.example' } })],
    ['waits-for-lowered', (url) => waiting(url, 'webhooks', { host: { eq: 'api.acme.example' } })],
    ['waits-for-pace', (url) => waiting(url, 'mails')],
    ['reset-limit', '#/limits/partner', form('Reset limit')],
    ['change-pace', '#/limits/mail', form('Change the limit')],
  ],
  incident: [
    ['incident', ''],
    ['failures', '#/failures'],
    ['traceback', '#/failures', (page) => page.getByRole('button', { name: 'Traceback and logs' }).first().click()],
    ['retry-group', '#/failures', form('Retry …')],
    ['metrics', '#/queues/documents/metrics?span=5m'],
    ['jobs', '#/queues/documents/jobs?q=tenant = "hooli"'],
    ['dead-letters', '#/queues/documents/given-up'],
    ['dead-job', async (url) => `#/queues/documents/item/${(await first(url, '/queues/documents/dead-letters')).id}`],
  ],
  dev: [
    ['overview', ''],
    ['timeline', '#/queues/checks'],
    ['items', '#/queues/checks/items'],
    ['videos', '#/queues/videos'],
    ['paused-items', '#/queues/transcripts/items'],
    ['what-if-workers', '#/what-if?queue=videos'],
    ['past-holders', '#/locks'],
    ['channels', '#/queues/builds/channels'],
    ['history', '#/queues/checks/history'],
    ['given-up', '#/queues/checks/given-up'],
    ['blocked', blocked],
    ['item', async (url) => `#/queues/rollouts/item/${(await first(url, '/queues/rollouts/items', { where: { version: { eq: 42 } } })).id}`],
    ['what-if', '#/what-if?rule=two-checks-per-repo'],
    ['life', retried],
    ['limits', '#/limits?q=repo = "willow" and branch = "fix-typo" and os = "windows"'],
    ['rule', '#/limits/one-build-per-branch'],
    ['new-override', '#/limits/one-build-per-branch', form('New override', { Name: 'hurry', For: 'branch=fix-typo', Limit: '2' })],
    ['search', '#/cluster', (page) => page.keyboard.press('Control+k').then(() => page.keyboard.type('shop'))],
    ['cluster', '#/cluster'],
  ],
}
/** The screens in the documents, with their sizes. */
const IN_DOCS = {
  'traceback': [1280, 900], 'metrics': [1280, 1110], 'workers': [1280, 850], 'adaptive': [1280, 620],
  'item-group': [1280, 700], 'overview': [1280, 915], 'timeline': [1280, 590], 'item': [1160, 560], 'limits': [1160, 560], 'what-if': [1280, 615],
}

const SERVERS = {
  empty: [startEmpty, () => {}],
  company: [startEmpty, fillCompany],
  circle: [startEmpty, addCircle],
  pipeline: [startEmpty, async (url) => (ids = await fillPipeline(url))],
  fleet: [startEmpty, async (url) => (ids = await fillFleet(url))],
  adaptive: [startEmpty, fillAdaptive],
  // The charts need real time: this takes five minutes.
  incident: [startEmpty, (url) => fillIncident(url, { rounds: 110, successes: 45, round_ms: 2500 })],
  dev: [() => start('dev', '--listen', '127.0.0.1:0'), (url) => until('work has ended', async () => (await call(url, '/v1/queues/checks/history/query', { limit: ENDED })).items.length === ENDED)],
}

function picturesOf(name) {
  if (folder === '--docs') return name in IN_DOCS && new RegExp(pattern).test(name) ? [{ path: `../docs/images/console-${name}.png`, colorScheme: 'light', size: IN_DOCS[name] }] : []
  const all = ['light', 'dark'].flatMap((colorScheme) => WIDTHS.map((width) => ({ file: `${name}-${width}-${colorScheme}.png`, colorScheme, size: [width, 900] })))
  return all.filter(({ file }) => new RegExp(pattern).test(file)).map((picture) => ({ ...picture, path: join(folder, picture.file) }))
}

async function take(url, [name, address, prepare]) {
  const page = await openPage(browser, url, typeof address === 'string' ? address : await address(url), { deviceScaleFactor: folder === '--docs' ? 1.5 : 1 })
  await page.waitForLoadState('networkidle')
  if (folder === '--docs' && !address) await page.getByRole('complementary').getByRole('button', { name: 'Close' }).click()
  await prepare?.(page)
  await page.mouse.move(0, 0)
  for (const { path, colorScheme, size: [width, height] } of picturesOf(name)) {
    await page.emulateMedia({ colorScheme })
    await page.setViewportSize({ width, height })
    // Drawings follow the new width, and rows that come in sight ask for their causes.
    await page.waitForTimeout(400)
    await page.screenshot({ path, fullPage: !prepare && folder !== '--docs' })
    console.log(path)
  }
  await page.close()
}

const wanted = Object.entries(SCREENS).map(([server, all]) => [SERVERS[server], all.filter(([name]) => picturesOf(name).length)]).filter(([, screens]) => screens.length)
const browser = await launch()
const servers = await Promise.all(wanted.map(([[begin]]) => begin()))
try {
  for (const [index, [[, fill], screens]] of wanted.entries()) {
    await fill(servers[index].url)
    for (const screen of screens) await take(servers[index].url, screen)
  }
} finally {
  await Promise.all([browser.close(), ...servers.map(({ stop }) => stop())])
}
