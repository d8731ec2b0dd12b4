// Real servers for the tests of the console.
import { execFile, spawn } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'

const program = process.env.WILLOW ?? '../target/debug/willow'

/** Starts `willow` with these arguments. Its address is known when it serves. */
export async function start(...args) {
  const server = spawn(program, args, { stdio: ['ignore', 'ignore', 'pipe'] })
  let said = ''
  const url = await new Promise((resolve, reject) => {
    server.stderr.setEncoding('utf8').on('data', (text) => {
      const address = /http:\/\/\S+(?=\s)/.exec((said += text))
      if (address) resolve(address[0])
    })
    server.once('exit', () => reject(new Error(`the server ended: ${said}`)))
  })
  const ended = new Promise((resolve) => server.once('exit', resolve))
  const stop = (signal) => (server.kill(signal), ended)
  return { url, pid: server.pid, stop }
}

/** A server without sample data. Its data are deleted when it stops. */
export async function startEmpty() {
  const folder = mkdtempSync(join(tmpdir(), 'willow-console-'))
  const server = await start('server', '--data-dir', folder, '--listen', '127.0.0.1:0')
  await until('the server takes calls', () => call(server.url, '/v1/overview'))
  return { ...server, stop: () => server.stop('SIGKILL').then(() => rmSync(folder, { recursive: true })) }
}

/** Runs a command that the page shows, in a shell. Returns what it prints. */
export async function runShown(url, command) {
  const script = `willow() { "$PROGRAM" "$@"; }; ${command}`
  return (await promisify(execFile)('bash', ['-c', script], { env: { ...process.env, PROGRAM: program, WILLOW_SERVER: url } })).stdout
}

export async function call(url, path, body, method = 'POST') {
  const headers = { 'content-type': 'application/json' }
  const response = await fetch(url + path, body === undefined ? {} : { method, headers, body: JSON.stringify(body) })
  const answer = await response.json()
  if (!response.ok) throw new Error(answer.detail)
  return answer
}

/** Polls `done` until it returns something, for up to a minute. */
export async function until(what, done) {
  for (let tries = 0; tries < 600; tries++) {
    const found = await done().catch(() => undefined)
    if (found) return found
    await new Promise((resolve) => setTimeout(resolve, 100))
  }
  throw new Error(`not in time: ${what}`)
}

/** A loopback address that nothing else uses, so that a port on it stays free. Only Linux routes all of 127.0.0.0/8. */
export const ownHost = () => (process.platform === 'linux' ? `127.${randomInt(1, 255)}.${randomInt(1, 255)}.${randomInt(1, 255)}` : '127.0.0.1')

/** An address for a node that others must know before it starts. Ephemeral ports are higher, so no client takes this one. */
function freeAddress() {
  const [host, port] = [ownHost(), randomInt(10_000, 32_768)]
  return new Promise((resolve) => {
    const listener = createServer().once('error', () => resolve(freeAddress()))
    listener.listen(port, host, () => listener.close(() => resolve(`${host}:${port}`)))
  })
}

/** Three nodes. Their data are deleted when they stop. */
export async function startCluster() {
  const folder = mkdtempSync(join(tmpdir(), 'willow-console-'))
  const peers = await Promise.all([1, 2, 3].map(freeAddress))
  const node = async (peer, index) => {
    const listen = ['--listen', await freeAddress(), '--peer-listen', peer, '--peer-insecure']
    const first = index ? [] : ['--bootstrap']
    return start('server', '--data-dir', join(folder, String(index)), ...listen, '--join', peers.join(), ...first)
  }
  const nodes = await Promise.all(peers.map(node))
  const haveAllVotes = ({ groups }) => groups.length === 2 && groups.every(({ voters }) => voters?.length === 3)
  await until('all nodes vote', async () => haveAllVotes(await call(nodes[0].url, '/v1/cluster')))
  const stop = async () => {
    await Promise.all(nodes.map(({ stop }) => stop('SIGKILL')))
    rmSync(folder, { recursive: true })
  }
  return { nodes, stop }
}
