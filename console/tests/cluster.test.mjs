// The console of a cluster, while one of its nodes fails.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { launch } from './browser.mjs'
import { call, startCluster } from './servers.mjs'

test('the page goes on while another node takes over', async () => {
  const browser = await launch()
  const cluster = await startCluster()
  try {
    const status = await call(cluster.nodes[0].url, '/v1/cluster')
    const { leader } = status.groups.find(({ name }) => name === 'data')
    const urlOf = (id) => status.nodes.find((node) => node.id === id).client_url
    const failing = cluster.nodes.find(({ url }) => url === urlOf(leader))
    const other = cluster.nodes.find((node) => node !== failing)
    await call(other.url, '/v1/queues', { name: 'builds' })

    const page = await browser.newPage()
    page.setDefaultTimeout(60_000)
    const faults = []
    page.on('pageerror', (error) => faults.push(error.message))
    await page.goto(`${other.url}/#/queues/builds`)
    await page.getByRole('button', { name: 'Pause' }).waitFor()
    await failing.stop('SIGKILL')
    await page.getByRole('button', { name: 'Pause' }).click()
    await page.getByRole('dialog').getByRole('button', { name: 'Pause' }).click()
    await page.getByText('builds is paused.').waitFor()
    await page.locator('.pill', { hasText: 'paused' }).first().waitFor()
    await page.goto(`${other.url}/#/cluster`)
    await page.locator('.pill', { hasText: 'unreachable' }).first().waitFor()
    await page.getByRole('region', { name: 'Groups' }).getByRole('row', { name: /data.*degraded 2 of 3/ }).waitFor()
    await page.getByRole('region', { name: 'Problems' }).getByText(`willow cluster remove ${leader}`).waitFor()
    assert.deepEqual(faults, [])
  } finally {
    await browser.close()
    await cluster.stop()
  }
})
