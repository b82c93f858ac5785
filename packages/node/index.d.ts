/// <reference lib="esnext.disposable" />

/** Settings under Kafka's keys, such as `{ 'cleanup.policy': ['compact', 'delete'], 'retention.ms': 1000 }`. */
export type Settings = Record<string, string | number | boolean | readonly (string | number)[]>

/** An error of Kafka's protocol: a name such as `'NOT_ENOUGH_REPLICAS'`, or its code. */
export type ErrorCode = string | number

export interface BrokerOptions {
  /** Topics to create, with their numbers of partitions. */
  topics?: Record<string, number>
  /** The settings of a Kafka broker. */
  settings?: Settings
  /** A log directory to serve and keep, as a path or a file URL. Default: a temporary directory that goes with the broker. */
  directory?: string | URL
}

export interface Fault {
  /** Refuses the request. Only Produce, Fetch and OffsetCommit can get an error. */
  error?: ErrorCode
  /** Passes before the broker handles the request. */
  delayMs?: number
  /** Handles the request, and then closes the connection instead of answering. */
  dropResponse?: boolean
}

/**
 * A running broker. It ends with this process at the latest, and does not keep the process alive.
 * Each promise resolves when the effect is in place.
 */
export interface Broker extends AsyncDisposable {
  /** The broker's `host:port`. */
  readonly bootstrapServers: string
  /** The `host:port` of each listener, in the order of the setting `listeners`. */
  readonly listeners: readonly string[]
  /** The broker's log directory. */
  readonly directory: string
  /** The id of the broker's process. */
  readonly pid: number
  /** What the broker has logged so far. */
  readonly log: string

  /** Creates a topic. Without this, a client's first use creates it with one partition. */
  createTopic(name: string, partitions?: number, settings?: Settings): Promise<void>
  /** Returns the number of partitions of each topic that is not internal. */
  topics(): Promise<Record<string, number>>
  /** Refuses the next produce requests, and stores none of them. Default: 1, `NOT_ENOUGH_REPLICAS`. */
  failProduces(count?: number, error?: ErrorCode): Promise<void>
  /** Refuses the next fetch requests. Default: 1, `NOT_LEADER_OR_FOLLOWER`. */
  failFetches(count?: number, error?: ErrorCode): Promise<void>
  /** Refuses the next offset commits. Default: 1, `COORDINATOR_NOT_AVAILABLE`. */
  failCommits(count?: number, error?: ErrorCode): Promise<void>
  /** Stores the next produce requests, but closes the connection instead of answering. Default: 1. */
  loseAcks(count?: number): Promise<void>
  /**
   * Applies a fault to the next requests of a kind, such as `'JoinGroup'`. It replaces the fault that
   * was planned for that kind, so a count of 0 ends it.
   */
  inject(request: string, count: number, fault?: Fault): Promise<void>
  /** Makes every request wait, until `delay(0)`. */
  delay(milliseconds: number): Promise<void>
  /** Returns how many requests of a kind, such as `'Produce'`, have arrived. */
  requests(request: string): Promise<number>
  /** Cuts off all clients. They can connect again. */
  closeConnections(): Promise<void>
  /** Removes a consumer group with its members and committed offsets. */
  forgetGroup(group: string): Promise<void>
  /** Stops the broker cleanly, and keeps its data. Connections are refused until `startAgain`. */
  shutdown(): Promise<void>
  /** Is like `shutdown`, but acts like a crash: no waiting request is answered, and the next start recovers the logs. */
  kill(): Promise<void>
  /** Starts the broker after `shutdown` or `kill`, with the same address, data and planned faults. */
  startAgain(): Promise<void>
  /** Stops the broker, unless it is down, and starts it again. */
  restart(): Promise<void>
  /** Stops the broker for good, and removes its temporary directory. It may be called more than once. */
  stop(): Promise<void>
}

/** Starts a Kafka broker on a free loopback port, and resolves when it is ready. */
export function startBroker(options?: BrokerOptions): Promise<Broker>

/** Returns the path of logtool: the variable SEGLOG_BINARY, or the program in this platform's package. */
export function binaryPath(): string
