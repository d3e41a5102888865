// node scenario.cjs BOOTSTRAP TOPIC: see test_kafka_clients.py.
const { CompressionTypes, Kafka, logLevel } = require("kafkajs");

async function main(bootstrap, topic) {
  const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.NOTHING, retry: { retries: 10 } });
  const plain = kafka.producer();
  await plain.connect();
  await plain.send({ topic, compression: CompressionTypes.GZIP, messages: [{ value: "plain" }] });

  const producer = kafka.producer({ transactionalId: topic, idempotent: true, maxInFlightRequests: 1 });
  await producer.connect();
  for (const end of ["abort", "commit"]) {
    const transaction = await producer.transaction();
    await transaction.send({ topic, messages: [{ value: end }] });
    await transaction[end]();
  }

  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 50 });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await new Promise((done) => {
    const eachMessage = async ({ message }) => {
      console.log(String(message.value));
      if (String(message.value) === "commit") done();
    };
    consumer.run({ eachMessage });
  });
  await Promise.all([plain, producer, consumer].map((client) => client.disconnect()));
}

main(...process.argv.slice(2));
