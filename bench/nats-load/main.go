// The workloads of message_load.cc for NATS JetStream, with the client of the NATS project. It prints one JSON line.
//
// A partition is a subject, and the subjects are divided among the consumers, which keeps each partition in order.
// Each producer and consumer has its own connection. A batch is published atomically, because the server then syncs
// it as a whole and not each message. A consumer acknowledges up to 100 messages in one request, and they count when
// the server has confirmed that. The run fails unless every message is delivered exactly once.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"runtime"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	ackBatch = 100
	patience = time.Minute
	idPrefix = "00000000-0000-4000-8000-" // an id has the form of a UUID, and ends with the message's sequence
)

var (
	port        = flag.Int("port", 4222, "server port on localhost")
	serverPid   = flag.Int("server-pid", 0, "process whose CPU time is reported")
	payloadFile = flag.String("payloads", "", "file with one payload per line")
	warmUp      = flag.Float64("warm-up", 0, "seconds of load before the measurement")
	seconds     = flag.Float64("seconds", 10, "duration of the measurement")
	rate        = flag.Int("rate", 0, "messages due per second; 0 is a closed loop")
	producers   = flag.Int("producers", 8, "connections that publish")
	consumers   = flag.Int("consumers", 8, "connections that read and acknowledge")
	partitions  = flag.Int("partitions", 8, "number of subjects")
	streams     = flag.Int("streams", 1, "among which the subjects are divided; a divisor of --consumers")
	batch       = flag.Int("batch", 100, "messages that a producer has in flight")
	spread      = flag.String("spread", "none", "a batch goes to one partition, or with cycle or random to many")
	window      = flag.Int("window", 4000, "unacknowledged messages at which producers pause")
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func duration(seconds float64) time.Duration {
	return time.Duration(seconds * float64(time.Second))
}

func connect() jetstream.JetStream {
	connection := must(nats.Connect(fmt.Sprintf("127.0.0.1:%d", *port), nats.NoReconnect()))
	return must(jetstream.New(connection, jetstream.WithPublishAsyncTimeout(patience), jetstream.WithDefaultTimeout(patience)))
}

type load struct {
	payloads [][]byte
	subjects []string // by partition
	start    time.Time
	batches  chan int      // the sequence of the first message of each batch that is due
	unacked  chan struct{} // has an element for each such message, if there are consumers
	progress progress
}

// createStreams returns a JetStream consumer for each of the workload's consumers.
func (l *load) createStreams() []jetstream.Consumer {
	for partition := range *partitions {
		consumer := partition % max(*consumers, 1)
		l.subjects = append(l.subjects, fmt.Sprintf("bench%d.%d.p_%07d", partition%*streams, consumer, partition))
	}

	client := connect()
	for index := range *streams {
		name := fmt.Sprintf("bench%d", index)
		must(client.CreateStream(context.Background(), jetstream.StreamConfig{
			Name:               name,
			Subjects:           []string{name + ".>"},
			Storage:            jetstream.FileStorage,
			AllowAtomicPublish: true,
		}))
	}

	var readers []jetstream.Consumer
	for index := range *consumers {
		stream := fmt.Sprintf("bench%d", index%*streams)
		config := jetstream.ConsumerConfig{Durable: strconv.Itoa(index), AckPolicy: jetstream.AckAllPolicy, MaxAckPending: -1}
		if *streams < *consumers {
			config.FilterSubject = fmt.Sprintf("%s.%d.*", stream, index)
		}
		readers = append(readers, must(connect().CreateConsumer(context.Background(), stream, config)))
	}
	return readers
}

// due is the time after the start at which a message must be sent, with --rate.
func due(sequence int) time.Duration {
	return duration(float64(sequence-sequence%*batch) / float64(*rate))
}

// schedule hands batches to the producers until the measurement ends.
func (l *load) schedule() {
	// time.Sleep can be a millisecond late, which would count as latency. The kernel's timer of this thread is exact.
	if *rate > 0 {
		runtime.LockOSThread()
		syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, 1, 0)
	}

	for first := 0; time.Since(l.start) < duration(*warmUp+*seconds); first += *batch {
		for *rate > 0 && time.Since(l.start) < due(first) {
			left := syscall.NsecToTimespec(int64(due(first) - time.Since(l.start)))
			syscall.Nanosleep(&left, nil) // the loop repeats an interrupted sleep
		}
		for i := 0; *consumers > 0 && i < *batch; i++ {
			l.unacked <- struct{}{}
		}
		l.batches <- first
	}
	close(l.batches)
}

// publish sends messages of one stream. Several are an atomic batch, of which the server acknowledges only the last:
// https://github.com/nats-io/nats-architecture-and-design/blob/main/adr/ADR-50.md
func publish(client jetstream.JetStream, messages []*nats.Msg) jetstream.PubAckFuture {
	last := len(messages) - 1
	if last > 0 {
		for i, message := range messages {
			message.Header.Set("Nats-Batch-Id", messages[0].Header.Get(jetstream.MsgIDHeader))
			message.Header.Set("Nats-Batch-Sequence", strconv.Itoa(i+1))
		}
		messages[last].Header.Set("Nats-Batch-Commit", "1")
	}

	for _, message := range messages[:last] {
		check(client.Conn().PublishMsg(message))
	}
	return must(client.PublishMsgAsync(messages[last]))
}

func (l *load) produce(index int, client jetstream.JetStream) {
	shuffled := rand.Perm(*partitions)
	partitionOf := func(sequence int) int {
		switch *spread {
		case "cycle":
			return sequence % *partitions
		case "random": // a partial Fisher-Yates shuffle, as in message_load.cc
			slot := sequence % *batch % *partitions
			other := slot + rand.IntN(*partitions-slot)
			shuffled[slot], shuffled[other] = shuffled[other], shuffled[slot]
			return shuffled[slot]
		}
		return index % *partitions
	}

	for first := range l.batches {
		byStream := make([][]*nats.Msg, *streams)
		for sequence := first; sequence < first+*batch; sequence++ {
			partition := partitionOf(sequence)
			byStream[partition%*streams] = append(byStream[partition%*streams], &nats.Msg{
				Subject: l.subjects[partition],
				Header:  nats.Header{jetstream.MsgIDHeader: {fmt.Sprintf("%s%012x", idPrefix, sequence)}},
				Data:    l.payloads[sequence%len(l.payloads)],
			})
		}

		var futures []jetstream.PubAckFuture
		for _, messages := range byStream {
			if len(messages) > 0 {
				futures = append(futures, publish(client, messages))
			}
		}
		for _, future := range futures {
			select {
			case ack := <-future.Ok():
				if ack.Duplicate {
					log.Fatalf("message %d of %s was taken for a duplicate", ack.Sequence, ack.Stream)
				}
			case err := <-future.Err():
				log.Fatal(err)
			}
		}
		l.progress.pushed.Add(int64(*batch))
	}
}

// consume acknowledges when it has a full batch, or when there is no further message for it.
func (l *load) consume(reader jetstream.Consumer) {
	messages := must(reader.Messages())
	for held := 1; ; held++ {
		message := must(messages.Next())
		id := message.Headers().Get(jetstream.MsgIDHeader)
		l.progress.deliver(int(must(strconv.ParseInt(id[len(idPrefix):], 16, 64))), time.Since(l.start))
		if held < ackBatch && must(message.Metadata()).NumPending > 0 {
			continue
		}

		timeout, cancel := context.WithTimeout(context.Background(), patience)
		check(message.DoubleAck(timeout))
		cancel()

		l.progress.acked.Add(int64(held))
		for ; held > 0; held-- {
			<-l.unacked
		}
	}
}

func main() {
	flag.Parse()
	l := &load{
		payloads: bytes.Fields(must(os.ReadFile(*payloadFile))),
		batches:  make(chan int),
		unacked:  make(chan struct{}, *window),
	}
	readers := l.createStreams()
	clients := make([]jetstream.JetStream, *producers)
	for index := range clients {
		clients[index] = connect()
	}

	l.start = time.Now()
	for _, reader := range readers {
		go l.consume(reader)
	}
	var producing sync.WaitGroup
	for index, client := range clients {
		producing.Go(func() { l.produce(index, client) })
	}
	go l.schedule()

	time.Sleep(duration(*warmUp))
	first := l.progress.sample()
	time.Sleep(duration(*seconds))
	last := l.progress.sample()

	time.AfterFunc(patience, func() {
		log.Fatalf("only %d of %d messages were acknowledged", l.progress.acked.Load(), l.progress.pushed.Load())
	})
	producing.Wait()
	for len(l.unacked) > 0 {
		time.Sleep(10 * time.Millisecond)
	}
	check(json.NewEncoder(os.Stdout).Encode(l.progress.result(first, last)))
}
