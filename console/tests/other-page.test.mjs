// Web pages of other origins call a real server from a real browser.
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { launch } from './browser.mjs'
import { start } from './servers.mjs'

/** Serves an empty page on a free port. */
async function page() {
  const server = createServer((_, response) => response.setHeader('content-type', 'text/html').end('<title>a page</title>'))
  await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve))
  return { origin: `http://127.0.0.1:${server.address().port}`, close: () => server.close() }
}

/** Runs in the page: takes a lock twice, and follows events until one names it. */
async function useLocks(willow) {
  const headers = { authorization: 'Bearer x', 'content-type': 'application/json', 'idempotency-key': crypto.randomUUID() }
  const acquire = async () => {
    const body = JSON.stringify({ key_values: { deploy: 'web' }, ttl_ms: 60_000 })
    const response = await fetch(`${willow}/v1/locks`, { method: 'POST', headers, body })
    headers['idempotency-key'] = crypto.randomUUID()
    return { status: response.status, type: response.headers.get('content-type'), code: (await response.json()).code }
  }
  const answers = [await acquire(), await acquire()]
  const events = await fetch(`${willow}/v1/locks/events`, { headers: { 'last-event-id': '' }, signal: AbortSignal.timeout(60_000) })
  const parts = events.body.pipeThrough(new TextDecoderStream()).getReader()
  let received = ''
  while (!received.includes('deploy')) {
    const { done, value } = await parts.read()
    if (done) break
    received += value
  }
  await parts.cancel()
  return { answers, received }
}

test('only pages of allowed origins can call the server', async () => {
  const [mine, foreign] = await Promise.all([page(), page()])
  const folder = mkdtempSync(join(tmpdir(), 'willow-pages-'))
  const server = await start('server', '--data-dir', folder, '--listen', '127.0.0.1:0', '--allow-origin', mine.origin)
  const browser = await launch()
  try {
    const tab = await browser.newPage()
    await tab.goto(mine.origin)
    const { answers, received } = await tab.evaluate(useLocks, server.url)
    assert.deepEqual(answers, [
      { status: 200, type: 'application/json', code: undefined },
      { status: 409, type: 'application/problem+json', code: 'LOCK_HELD' },
    ])
    assert.match(received, /deploy/)
    await tab.goto(foreign.origin)
    await assert.rejects(tab.evaluate(useLocks, server.url), /Failed to fetch/)
  } finally {
    await browser.close()
    await server.stop()
    mine.close()
    foreign.close()
    rmSync(folder, { recursive: true })
  }
})
