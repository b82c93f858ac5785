// A client of BenchmarkFirstRecord in interop/packages. It prints the milliseconds until the broker
// is ready, and until a record is produced and read back.

import assert from 'node:assert/strict'
import { Kafka, logLevel } from 'kafkajs'
import { startBroker } from 'seglog'

const began = performance.now()
const broker = await startBroker({ topics: { orders: 1 } })
const ready = performance.now()

const kafka = new Kafka({ brokers: [broker.bootstrapServers], logLevel: logLevel.NOTHING })
const [producer, consumer] = [kafka.producer(), kafka.consumer({ groupId: 'billing' })]
await producer.connect()
await producer.send({ topic: 'orders', messages: [{ value: 'created' }] })
await consumer.connect()
await consumer.subscribe({ topic: 'orders', fromBeginning: true })
await consumer.run({
  eachMessage: async ({ message }) => {
    assert.equal(String(message.value), 'created')
    console.log(`${ready - began} ${performance.now() - began}`)
    process.exit()
  },
})
