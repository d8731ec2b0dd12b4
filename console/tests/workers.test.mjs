// Workers, their apps, and what these declare.
import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { faultsOf, fillIn, launch, openPage } from './browser.mjs'
import { fillFleet, register } from './scenes.mjs'
import { call, runShown, startEmpty } from './servers.mjs'

let server, browser, ids

const RULE = 'tasks.summarize.concurrency.per-tenant'
const open = (hash, options) => openPage(browser, server.url, hash, options)
const rowOf = (page, table, hasText) => page.getByRole('region', { name: table, exact: true }).getByRole('row').filter({ hasText })
const textOf = async (locator) => (await locator.innerText()).replace(/\s+/g, ' ')

before(async () => {
  ;[browser, server] = await Promise.all([launch(), startEmpty()])
  ids = await fillFleet(server.url)
})

after(async () => {
  await browser?.close()
  await server?.stop()
})

test('the overview warns of unserved jobs and conflicts, and counts registered slots', async () => {
  const page = await open()
  await page.getByRole('heading', { name: 'No live worker can run 12 jobs' }).waitFor()
  const problems = page.getByRole('region', { name: 'Problems of declarations' })
  assert.match(await textOf(problems), /conflict .*openai/)
  assert.doesNotMatch(await textOf(problems), /overridden/)
  assert.match(await textOf(rowOf(page, 'Queues', 'chats')), /4 in 1 worker/)
  await page.getByRole('region', { name: 'Unserved jobs' }).getByRole('link', { name: '12 jobs' }).click()
  await page.getByText('12 jobs', { exact: true }).waitFor()
  await page.close()
})

test('workers are listed with their versions and slots, and names stay text', async () => {
  const markup = '<img src=x onerror=alert(1)>'
  await register(server.url, markup, 1, { app: 'odd', tasks: [{ name: 'long'.repeat(30), queue: 'odd' }] })
  const page = await open('#/workers')
  assert.match(await textOf(rowOf(page, 'Workers', 'x7k2p')), /documents 1\.4\.2 not in force 0 of 16/)
  assert.match(await textOf(rowOf(page, 'Workers', '9wq1m')), /documents 1\.5\.0 5 of 16/)
  assert.match(await textOf(page.getByRole('region', { name: 'App documents' })), /1\.5\.0 in force 2 workers.* 1\.4\.2 1 worker/)
  await rowOf(page, 'Workers', markup).waitFor()
  assert.deepEqual(await faultsOf(page), [])
  await page.setViewportSize({ width: 400, height: 800 })
  await page.emulateMedia({ colorScheme: 'dark' })
  await page.locator('.cards').waitFor()
  assert.deepEqual(await faultsOf(page, ['color-contrast', 'link-in-text-block']), [])
  await page.getByRole('searchbox', { name: 'Filter' }).fill('reply')
  await page.getByRole('heading', { name: '1 worker, with 0 of 4 slots busy' }).waitFor()
  assert.equal(await page.getByRole('region', { name: /^App / }).count(), 1)
  await page.close()
})

test('the timeline measures a worker against its slots', async () => {
  const page = await open('#/queues/tasks?by=worker')
  // At most 5 of its 16 slots were ever in use.
  await page.getByText(/(^|\D)([12]?\d|3[01])% busy/).waitFor()
  await page.close()
})

test('a changed rule shows both values, and is reset', async () => {
  const page = await open('#/limits')
  assert.match(await textOf(rowOf(page, 'Rules', RULE)), /documents declares 3 at once.* 5 at once/)
  await rowOf(page, 'Rules', RULE).getByRole('link', { name: RULE }).click()
  await (await fillIn(page, 'Reset …')).getByRole('button', { name: 'Reset' }).click()
  await page.getByText('3 at once', { exact: true }).waitFor()
  await page.getByText('declared by documents').waitFor()
  const { items } = await call(server.url, '/v1/queues/tasks/schedules/query', { where: { task: { eq: 'clean_up' } } })
  assert.equal(items[0].declared.overridden, true, 'only the rule is reset')
  await page.close()
})

test('a changed schedule still skips overlapping runs, and the shown command resets it', async () => {
  const page = await open('#/queues/tasks/schedules')
  const row = rowOf(page, 'Schedules', 'clean_up')
  const form = await fillIn(page, row.getByRole('button', { name: 'Change' }), { At: '05:00' })
  await form.getByText('--if-overlapping skip').waitFor()
  await form.getByRole('button', { name: 'Set the schedule' }).click()
  await row.getByText('at 05:00').waitFor()
  assert.match(await textOf(row), /no overlap .*documents declares “on the first of each month at 03:00/)
  await runShown(server.url, await (await fillIn(page, row.getByRole('button', { name: 'Reset' }))).getByText('willow app reset').innerText())
  await page.reload()
  await row.getByText('declared by documents').waitFor()
  await page.close()
})

test('a handler leads to the failed job with its version, and a group to its merge', async () => {
  const page = await open(`#/queues/tasks/item/${ids.handler}`)
  await page.getByRole('link', { name: ids.failed.slice(0, 8) }).click()
  await page.getByText('version 1.5.0').waitFor()
  await page.goto(`${server.url}/#/item-groups/map=7 task=summarize`)
  assert.match(await page.locator('dt:text-is("Merge") + dd a').getAttribute('href'), new RegExp(ids.merge))
  await page.close()
})

test('an app can be deleted only without workers', async () => {
  await call(server.url, '/v1/apps/apply', { declaration: { app: 'legacy', rules: [{ name: 'old', key_values: { kind: 'old' }, limit: 1 }] } })
  const page = await open('#/workers')
  const app = page.getByRole('region', { name: 'App legacy' })
  const form = await fillIn(page, app.getByRole('button', { name: 'Delete' }))
  assert.equal(await page.getByRole('main').getByRole('button', { name: 'Delete …' }).count(), 1)
  await form.getByRole('button', { name: 'Delete' }).click()
  await app.waitFor({ state: 'detached' })
  await assert.rejects(call(server.url, '/v1/limiter/rules/old'))
  await page.close()
})
