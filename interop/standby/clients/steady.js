// kafkajs with its defaults. takeover_test.go describes the arguments and the output.

const { setTimeout } = require('node:timers/promises')
const { Kafka, logLevel } = require('kafkajs')

const [addr, topic] = process.argv.slice(2)

async function main() {
  const producer = new Kafka({ brokers: [addr], logLevel: logLevel.NOTHING }).producer()
  await producer.connect()
  for (let n = 0; ; n++) {
    const result = await producer.send({ topic, messages: [{ value: `${n}` }] }).then(() => 'acknowledged', () => 'failed')
    console.log(`${result} ${n} ${Date.now()}`)
    await setTimeout(20)
  }
}

main()
