#!/usr/bin/env node
// The command logtool. It runs the packaged program. SEGLOG_BINARY does not apply, because it may name this command.
'use strict'

const { spawn } = require('node:child_process')
const { constants } = require('node:os')
const { packagedPath } = require('./binary')

/** @param {unknown} error */
function fail(error) {
  console.error(error instanceof Error ? error.message : error)
  process.exitCode = 1
}

try {
  const child = spawn(packagedPath(), process.argv.slice(2), { stdio: 'inherit' })
  // The program ignores a signal that comes twice, as Ctrl-C then does. On Windows, kill would end it at once.
  for (const signal of /** @type {const} */ (['SIGINT', 'SIGTERM', 'SIGHUP'])) {
    process.on(signal, () => process.platform === 'win32' || child.kill(signal))
  }
  child.on('error', fail)
  child.on('exit', (status, signal) => (process.exitCode = signal ? 128 + constants.signals[signal] : Number(status)))
} catch (error) {
  fail(error)
}
