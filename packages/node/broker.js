// Runs "logtool serve --test" and sends it commands. The program checks all arguments, and index.d.ts
// documents the methods. Nothing here uses a timer, so a test's fake timers do no harm.
'use strict'

const { spawn } = require('node:child_process')
const { rmSync } = require('node:fs')
const { createInterface } = require('node:readline')
const { fileURLToPath } = require('node:url')
const { binaryPath } = require('./binary')

/** @import { Socket } from 'node:net' */
/** @import { Broker, BrokerOptions } from './index' */
/** @typedef {{ ok: boolean, error: string, bootstrap_servers: string, listeners: string[], resume: string, dir: string, temporary: boolean, count: number, topics: Record<string, number> }} Answer */

/** The exit status after a panic, which a restart must not hide. */
const PANIC = 2

/** The process of a broker. It answers the commands in their order. */
class Logtool {
  log = ''
  /** @type {{ resolve(answer: Answer): void, reject(error: Error): void }[]} */
  #waiting = []
  /** @type {Error | undefined} why no command can be sent */
  #refusal
  #stopping = false

  /**
   * @param {string} program
   * @param {string[]} args
   */
  constructor(program, args) {
    // Detached, the broker outlives a signal to this process's group, and can remove its directory.
    this.child = spawn(program, args, { detached: true, windowsHide: true })
    this.child.stdin.on('error', () => {}) // the event "close" reports that the broker has ended
    this.child.stderr.setEncoding('utf8').on('data', text => (this.log += text))
    createInterface({ input: this.child.stdout }).on('line', line => this.#receive(program, line))
    /** @type {Promise<Error | undefined>} resolves to the failure, if there was one */
    this.ended = new Promise(resolve => {
      this.child.on('error', cause => resolve(new Error(`seglog: cannot run ${program}: ${cause.message}`, { cause })))
      this.child.on('close', (status, signal) => {
        const how = signal ?? `status ${status}`
        const log = this.log.replace(/^try: .*\n/gm, '') // that advice is for a command line
        resolve(status === 0 ? undefined : new Error(`seglog: the broker has ended with ${how}:\n${log.slice(-4000)}`))
      })
    })
    void this.ended.then(failure => {
      const refusal = (this.#refusal ??= failure ?? new Error('seglog: the broker has ended'))
      for (const call of this.#waiting.splice(0)) call.reject(failure ?? refusal)
    })
    /** @type {Promise<Answer>} */
    this.ready = this.#nextAnswer()
  }

  /**
   * @param {string} command
   * @param {object} [fields]
   */
  async call(command, fields) {
    if (this.#refusal) throw this.#refusal
    this.child.stdin.write(JSON.stringify({ command, ...fields }, refuseNonFinite) + '\n')
    return this.#nextAnswer()
  }

  /** Returns a process on the same ports and data, if this one has ended without a stop or a panic. */
  successor(/** @type {string} */ token) {
    const { exitCode, signalCode, spawnfile, spawnargs } = this.child
    if (this.#stopping || (exitCode ?? signalCode ?? PANIC) === PANIC) return undefined
    const [, serve = '', ...options] = spawnargs.filter(arg => !arg.startsWith('--resume='))
    const next = new Logtool(spawnfile, [serve, `--resume=${token}`, ...options])
    next.log = this.log
    return next
  }

  stop() {
    this.#refusal ??= new Error('seglog: the broker was stopped')
    this.#stopping = true
    this.#holdEventLoop()
    this.child.stdin.end()
    return this.ended
  }

  /** @returns {Promise<Answer>} */
  #nextAnswer() {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ resolve, reject })
      this.#holdEventLoop()
    })
  }

  /**
   * @param {string} program
   * @param {string} line
   */
  #receive(program, line) {
    const call = this.#waiting.shift()
    this.#holdEventLoop()
    try {
      /** @type {Answer} */
      const answer = JSON.parse(line)
      if (answer.ok) call?.resolve(answer)
      else call?.reject(new Error(`seglog: ${answer.error}`))
    } catch {
      call?.reject(new Error(`seglog: ${program} is not logtool: it printed ${JSON.stringify(line.slice(0, 200))}`))
    }
  }

  /** Keeps this process alive only while it waits for the broker, so that a forgotten stop hangs no test run. */
  #holdEventLoop() {
    const method = this.#stopping || this.#waiting.length > 0 ? 'ref' : 'unref'
    this.child[method]()
    for (const pipe of this.child.stdio) /** @type {Socket} */ (pipe)[method]()
  }
}

/**
 * JSON would turn NaN and Infinity into null, which stands for the default.
 * @param {string} key
 * @param {unknown} value
 */
function refuseNonFinite(key, value) {
  if (typeof value === 'number' && !Number.isFinite(value)) throw new RangeError(`seglog: ${key} is ${value}, want a finite number`)
  return value
}

/** @param {string | URL} place a path, or a file URL as an object or as text */
const toPath = place => (typeof place === 'string' && !place.startsWith('file://') ? place : fileURLToPath(place))

/** @type {typeof Symbol.asyncDispose} Jest's sandbox lacks the symbol before Node 24. */
const asyncDispose = Symbol.asyncDispose ?? Symbol.for('nodejs.asyncDispose')

/**
 * @param {BrokerOptions} [options]
 * @returns {Promise<Broker>}
 */
async function startBroker({ topics = {}, settings = {}, directory, ...unknown } = {}) {
  for (const name of Object.keys(unknown)) throw new TypeError(`seglog: unknown option ${name}, want topics, settings or directory`)
  if (typeof topics !== 'object' || Symbol.iterator in topics) throw new TypeError('seglog: topics must have names with partitions, such as { orders: 3 }')
  const flags = Object.entries(settings).map(([key, value]) => `--set=${key}=${[value].flat().join(key === 'super.users' ? ';' : ',')}`)
  const args = ['serve', '--test', ...flags]
  const logtool = new Logtool(binaryPath(), directory === undefined ? args : [...args, '--', toPath(directory)])
  try {
    const broker = newBroker(logtool, await logtool.ready)
    const existing = await broker.topics() // in a directory that is kept
    for (const [name, partitions] of Object.entries(topics)) {
      if (!(name in existing) || existing[name] !== partitions) await broker.createTopic(name, partitions)
    }
    return broker
  } catch (error) {
    await logtool.stop()
    throw error
  }
}

/**
 * @param {Logtool} logtool
 * @param {Answer} ready
 * @returns {Broker}
 */
function newBroker(logtool, ready) {
  /** @type {(command: string, fields?: object) => Promise<void>} */
  const run = async (command, fields) => void (await logtool.call(command, fields))
  /** @type {Broker['inject']} */
  const inject = async (request, count, { error, delayMs, dropResponse, ...unknown } = {}) => {
    for (const name of Object.keys(unknown)) throw new TypeError(`seglog: unknown option ${name}, want error, delayMs or dropResponse`)
    await run('inject', { request, count, error, delay_ms: delayMs, drop_response: dropResponse })
  }
  /** Runs a command that starts the broker. If a signal has killed the process, it starts another. */
  const start = async (/** @type {string} */ command) => {
    const asked = logtool
    try {
      await asked.call(command)
    } catch (error) {
      if (logtool === asked) logtool = asked.successor(ready.resume) ?? asked
      if (logtool === asked) throw error
      await logtool.ready
    }
  }
  const stop = async () => {
    const failure = await logtool.stop()
    if (!failure) return
    if (ready.temporary) rmSync(ready.dir, { recursive: true, force: true }) // a killed broker has left it
    throw failure
  }
  return {
    bootstrapServers: ready.bootstrap_servers,
    listeners: ready.listeners,
    directory: ready.dir,
    get pid() {
      return Number(logtool.child.pid)
    },
    get log() {
      return logtool.log
    },
    createTopic: (topic, partitions, settings) => run('create_topic', { topic, partitions, settings }),
    topics: async () => (await logtool.call('topics')).topics,
    failProduces: (count = 1, error = 'NOT_ENOUGH_REPLICAS') => inject('Produce', count, { error }),
    failFetches: (count = 1, error = 'NOT_LEADER_OR_FOLLOWER') => inject('Fetch', count, { error }),
    failCommits: (count = 1, error = 'COORDINATOR_NOT_AVAILABLE') => inject('OffsetCommit', count, { error }),
    loseAcks: (count = 1) => inject('Produce', count, { dropResponse: true }),
    inject,
    delay: milliseconds => run('delay', { delay_ms: milliseconds }),
    requests: async request => (await logtool.call('requests', { request })).count,
    closeConnections: () => run('close_connections'),
    forgetGroup: group => run('forget_group', { group }),
    shutdown: () => run('shutdown'),
    kill: () => run('kill'),
    startAgain: () => start('start_again'),
    restart: () => start('restart'),
    stop,
    [asyncDispose]: stop,
  }
}

module.exports = { startBroker, binaryPath }
