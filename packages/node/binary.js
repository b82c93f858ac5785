// Finds logtool, which is in one optional package for each platform.
'use strict'

const { readFileSync } = require('node:fs')
const path = require('node:path')

/**
 * @param {string} file
 * @returns {{ version: string, optionalDependencies?: Record<string, string> }}
 */
const readManifest = file => JSON.parse(readFileSync(file, 'utf8'))

/**
 * Returns the path of a package's package.json, if the package is installed.
 * @param {string} name
 */
function installed(name) {
  try {
    return require.resolve(`${name}/package.json`)
  } catch {
    return undefined
  }
}

/** @type {typeof import('./index').binaryPath} */
function binaryPath() {
  return process.env.SEGLOG_BINARY ? path.resolve(process.env.SEGLOG_BINARY) : packagedPath(', or set SEGLOG_BINARY to the path of logtool')
}

/**
 * Returns the path of the program in this platform's package.
 * @param {string} alternative ends the advice in an error
 */
function packagedPath(alternative = '') {
  const { version, optionalDependencies = {} } = readManifest(path.join(__dirname, 'package.json'))
  const wanted = `@seglog/${process.platform}-${process.arch}`
  const manifest = installed(wanted)
  const problem = manifest ? checkVersion(wanted, manifest, version) : explainAbsence(wanted, Object.keys(optionalDependencies))
  if (!manifest || problem) throw new Error(`seglog: ${problem}${alternative}.`)
  return path.join(path.dirname(manifest), process.platform === 'win32' ? 'logtool.exe' : 'logtool')
}

/**
 * @param {string} name
 * @param {string} manifest
 * @param {string} wanted
 */
function checkVersion(name, manifest, wanted) {
  const { version } = readManifest(manifest)
  return version === wanted ? undefined : `${name} has version ${version}, but seglog has ${wanted}. Install both in one version`
}

/**
 * @param {string} wanted
 * @param {string[]} built
 */
function explainAbsence(wanted, built) {
  if (!built.includes(wanted)) {
    return `this build has no package ${wanted}, only ${built.join(', ')}. Build the packages for this platform`
  }
  const others = built.filter(installed)
  if (others.length > 0) {
    return `this platform needs ${wanted}, but node_modules has ${others.join(', ')}. Install here instead of copying node_modules from another platform`
  }
  return `the optional package ${wanted}, which has the broker, is not installed. Install it, without --omit=optional or --no-optional`
}

module.exports = { binaryPath, packagedPath }
