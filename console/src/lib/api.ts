import { parse, stringify } from 'lossless-json'
import { connection } from './connection.svelte'
import type { components } from './openapi'
import { parseReply } from './json'
import { login } from './login.svelte'
import { route } from './route.svelte'

type Schemas = components['schemas']
export type AccessList = Schemas['AccessList']
export type Activity = Schemas['Activity']
export type AdaptiveLimit = Schemas['AdaptiveLimit']
export type App = Schemas['App']
export type AppList = Schemas['AppList']
export type ApplyReply = Schemas['ApplyReply']
export type Bucket = Schemas['Bucket']
export type BulkOperation = Schemas['BulkOperation']
export type Cause = Schemas['Cause']
export type Chain = Schemas['Chain']
export type ChainLink = Schemas['ChainLink']
export type Channel = Schemas['Channel']
export type ChannelExplanation = Schemas['ChannelExplanation']
export type Blocking = Schemas['Blocking']
export type Change = Schemas['Change']
export type Changes = Schemas['Changes']
export type Cluster = Schemas['Cluster']
export type Deadlocks = Schemas['Deadlocks']
export type DeclarationProblem = Schemas['DeclarationProblem']
export type Explanation = Schemas['Explanation']
export type HistoryEntry = Schemas['HistoryEntry']
export type Facets = Schemas['FacetsReply']
export type Figures = Schemas['Figures']
export type Grant = Schemas['Grant']
export type GroupMember = Schemas['GroupMember']
export type Identity = Schemas['Identity']
export type Item = Schemas['Item']
export type ItemExplanation = Schemas['ItemExplanation']
export type ItemGroup = Schemas['ItemGroup']
export type ItemResult = Schemas['ItemResult']
export type ItemStart = Schemas['ItemStart']
export type Job = Schemas['Job']
export type JobLogs = Schemas['JobLogs']
export type KeyValues = Schemas['KeyValues']
export type Lock = Schemas['Lock']
export type Minute = Schemas['Minute']
export type Override = Schemas['Override']
export type Overview = Schemas['Overview']
export type Partitions = Schemas['Partitions']
export type PastHolder = Schemas['PastHolder']
export type Queue = Schemas['Queue']
export type QueueStats = Schemas['QueueStats']
export type Query = Schemas['Query']
export type RegisteredWorker = Schemas['RegisteredWorker']
export type Rule = Schemas['Rule']
export type Schedule = Schemas['Schedule']
export type Space = Schemas['Space']
export type StatsGroup = Schemas['StatsGroup']
export type StatsRequest = Schemas['StatsRequest']
export type Taint = Schemas['Taint']
export type TopValues = Schemas['TopValues']
export type UnservedJobs = Schemas['UnservedJobs']
export type Value = Schemas['Value']
export type WhatIfReply = Schemas['WhatIfReply']
export type WhatIfRequest = Schemas['WhatIfRequest']
export type WorkerList = Schemas['WorkerList']

/** Amounts by unit. */
export type Costs = Record<string, number>

export interface Page<T> {
  items: T[]
  next_page_token?: string
  count?: Schemas['Count']
  unknown_keys?: string[]
  restricted?: boolean
}

/** What a server refuses, and why. */
export class Refusal extends Error {
  constructor(
    readonly status: number,
    readonly code: string,
    detail: string,
  ) {
    super(detail)
  }
}

/** Paths that are about the whole cluster, not about one space. */
const OF_CLUSTER = /^\/(access|cluster|query|spaces)\b/
/** Reads that are always up to date. */
const ALWAYS_FRESH = /\/result$|^\/queues\/[^/]+\/operations\/|^\/item-groups\/(get|results)$|^\/partitions\/top$/

interface Options {
  signal?: AbortSignal | undefined
  /** Refuse the change if the resource has another revision by now. */
  revision?: number
}

async function send(method: string, path: string, body?: unknown, options: Options = {}): Promise<Response> {
  const { signal, revision } = options
  const space = route.space && !OF_CLUSTER.test(path) ? `/spaces/${encodeURIComponent(route.space)}` : ''
  const headers: Record<string, string> = {}
  if (login.token) headers.authorization = `Bearer ${login.token}`
  if (body !== undefined) headers['content-type'] = 'application/json'
  if (revision !== undefined) headers['if-match'] = `"${revision}"`
  try {
    // Relative to this page, because a proxy can serve both under a path of a site.
    const response = await fetch(`v1${space}${path}`, { method, headers, body: stringify(body) ?? null, signal: signal ?? null })
    connection.note(true)
    // The user has got a token meanwhile, and the refusal says nothing about that one.
    if (response.status === 401 && login.token && headers.authorization !== `Bearer ${login.token}`) return send(method, path, body, options)
    return response
  } catch (error) {
    if (signal?.aborted) throw error
    connection.note(false)
    throw new Refusal(0, 'UNREACHABLE', 'The server is not responding.')
  }
}

async function answer<T>(response: Response, parser = parseReply): Promise<T> {
  const text = await response.text()
  const answer = text && response.headers.get('content-type')?.includes('json') ? parser(text) : {}
  if (response.ok) return answer as T
  const problem = answer as Partial<Schemas['Problem']>
  // Advice that names calls or headers is for programs.
  const isForPrograms = problem.reason && / \/v1\/|Authorization/.test(problem.advice ?? '')
  const detail = (isForPrograms ? problem.reason : problem.detail) ?? `The server responded with status ${response.status}.`
  if (response.status === 401) login.end(detail)
  throw new Refusal(response.status, problem.code ?? '', detail)
}

const call = async <T>(method: string, path: string, body?: unknown, options?: Options): Promise<T> =>
  answer(await send(method, path, body, options))

/** Reads what the answering node has. This works while the cluster has no leader, too. */
export function read<T>(path: string, body?: unknown, signal?: AbortSignal): Promise<T> {
  const freshness = OF_CLUSTER.test(path) || ALWAYS_FRESH.test(path) ? '' : `${path.includes('?') ? '&' : '?'}consistency=stale`
  return call(body === undefined ? 'GET' : 'POST', path + freshness, body, { signal })
}

/** Reads something that will be written back. Its numbers are objects that keep their text, so that 2.0 does not become 2. */
export const readVerbatim = async <T>(path: string, body: unknown): Promise<T> => answer(await send('POST', path, body), parse)

/** Changes something. */
export function change<T>(method: 'POST' | 'PUT' | 'PATCH' | 'DELETE', path: string, body?: unknown, options?: Options): Promise<T> {
  return call(method, path, body, options)
}

/** Lets the browser save what a call answers. */
export async function download(path: string, name: string) {
  const response = await send('POST', path)
  if (!response.ok) await answer(response)
  const link = Object.assign(document.createElement('a'), { href: URL.createObjectURL(await response.blob()), download: name })
  link.click()
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000)
}

/** The text of a query has a mistake. */
export class QueryMistake extends Error {
  constructor(
    reason: string,
    readonly column: number,
  ) {
    super(reason)
  }
}

const parsed = new Map<string, Query>()

/** The query that a text says. */
export async function parseQuery(text: string, signal?: AbortSignal): Promise<Query> {
  if (!text.trim()) return {}
  const known = parsed.get(text)
  if (known) return known
  const reply = await call<Schemas['ParseQueryReply']>('POST', '/query/parse', { text }, { signal })
  if (reply.mistake) throw new QueryMistake(reply.mistake.reason, Number(reply.mistake.column))
  const query = reply.query ?? {}
  parsed.set(text, query)
  return query
}
