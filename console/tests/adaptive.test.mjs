// Adaptive limits, circuit breakers and pacing.
import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { faultsOf, fillIn, launch, openPage } from './browser.mjs'
import { addPartner, addQueue } from './scenes.mjs'
import { call, runShown, startEmpty } from './servers.mjs'

const HOUR = 3_600_000
let server, browser, page

const get = (path, body) => call(server.url, `/v1${path}`, body)
const go = (hash) => page.goto(`${server.url}/${hash}`)
const shownIn = (form) => form.locator('pre').textContent()

async function send(form) {
  await form.locator('button.main').click()
  await form.waitFor({ state: 'hidden' })
}

async function goToWaiting(queue, where) {
  const [{ id }] = (await get(`/queues/${queue}/items/query`, { where: { ...where, _willow_state: { eq: 'waiting' } } })).items
  await go(`#/queues/${queue}/item/${id}`)
}

before(async () => {
  ;[browser, server] = await Promise.all([launch(), startEmpty()])
  page = await openPage(browser, server.url)
})

after(async () => {
  await browser?.close()
  await server?.stop()
})

test('an open breaker leads the overview although nothing waits, until it is reset', async () => {
  await get('/limiter/rules', { name: 'search', key_values: { index: { any: true } }, limit: 9, adaptive: true })
  const path = await addQueue(server.url, 'lookups', 5, () => ({ index: 'books' }))
  const { items } = await call(server.url, `${path}/dequeue`, { lease_ms: HOUR, max_items: 5 })
  for (const { item, lease_token } of items) await call(server.url, `${path}/settle`, { items: [{ item, lease_token, action: 'snooze', signal: 'down', retry_after_ms: HOUR }] })
  await page.reload()
  await page.getByRole('heading', { level: 1, name: '1 circuit breaker is open.' }).waitFor()
  const breakers = page.getByRole('region', { name: 'Open circuit breakers' })
  await breakers.getByText(/next probe in (5\d\smin|1\sh)/).waitFor()
  assert.equal(await page.getByLabel('All is well').count(), 0)
  assert.deepEqual(await faultsOf(page), [])
  await send(await fillIn(page, breakers.getByRole('button', { name: 'Reset limit' })))
  await page.getByRole('img', { name: 'All is well' }).waitFor()
})

test('a lowered limit and an outage are explained, charted and reset', async () => {
  const round = await addPartner(server.url, ['slow', 'gone'], { limit: 8, items: 30 })
  await round('slow', 8, () => ({ signal: 'overloaded' }))
  await round('gone', 5, () => ({ signal: 'down', retry_after_ms: HOUR }))
  await get('/queues/webhooks/dequeue', { lease_ms: HOUR, max_items: 8 })
  await goToWaiting('webhooks', { host: { eq: 'gone' } })
  await page.getByText('A circuit breaker is open.').waitFor()
  await goToWaiting('webhooks', { host: { eq: 'slow' } })
  await page.getByText(/limit [4-7] of 8, lowered/).first().waitFor()
  await go('#/limits/partner')
  const charts = page.getByRole('region', { name: 'Current limits' }).getByRole('listitem')
  await charts.filter({ hasText: 'gone' }).getByRole('img', { name: /with a ceiling of 8; the breaker opened 1 time/ }).waitFor()
  await page.getByRole('link', { name: /^4 of [4-7]$/ }).waitFor()
  assert.deepEqual(await faultsOf(page), [])
  await send(await fillIn(page, charts.filter({ hasText: 'slow' }).getByRole('button', { name: 'Reset limit' })))
  const adapted = async () => (await get('/limiter/buckets/query', {})).items.filter(({ adaptive }) => adaptive).map(({ key_values }) => key_values.host)
  assert.deepEqual(await adapted(), ['gone'])
  await runShown(server.url, await shownIn(await fillIn(page, charts.filter({ hasText: 'gone' }).getByRole('button', { name: 'Reset limit' }))))
  assert.deepEqual(await adapted(), [])
})

test('forms set adaptive, pace and burst, and a new limit keeps them', async () => {
  const options = async () => get('/limiter/rules/mail').then(({ limit, adaptive = false, pace = false, burst = 1 }) => [limit, adaptive, pace, burst])
  await go('#/limits')
  let form = await fillIn(page, 'New rule', { 'Name': 'mail', 'For each': 'team=*', 'Limit': '24' })
  await form.getByLabel('Type').selectOption('1d')
  await form.getByLabel('Pace').check()
  await form.getByLabel('Burst').fill('3')
  assert.equal(await shownIn(form), "willow rule create mail 'team=*' --limit 24 --per 1d --pace --burst 3")
  await send(form)
  await page.getByRole('row', { name: /mail.*paced, burst 3/ }).waitFor()
  await call(server.url, `${await addQueue(server.url, 'mails', 9, () => ({ team: 'billing' }))}/dequeue`, { lease_ms: HOUR, max_items: 9 })
  await goToWaiting('mails')
  await page.getByText(/Starts are paced: .* due in/).waitFor()
  await go('#/')
  await page.getByText(/3 of 24 in use .* paced/).waitFor()

  await go('#/limits/mail')
  form = await fillIn(page, 'Change the limit')
  await form.getByLabel('Adaptive').check()
  await send(form)
  assert.deepEqual(await options(), [24, true, true, 3])
  await page.getByRole('region', { name: 'Current limits' }).waitFor()
  await send(await fillIn(page, 'Change the limit', { Limit: '48' }))
  assert.deepEqual(await options(), [48, true, true, 3])
  await page.getByText(/^48 in 1/).waitFor()
  form = await fillIn(page, 'Change the limit')
  await form.getByLabel('Adaptive').uncheck()
  await form.getByLabel('Pace').uncheck()
  await runShown(server.url, await shownIn(form))
  assert.deepEqual(await options(), [48, false, false, 1])
})
