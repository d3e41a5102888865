// Command webhook-peer is the endpoint of `scripts/bench delivery`, and the worker that HTTP delivery is compared with.
package main

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

var (
	listen      = flag.String("listen", "", "be the endpoint, on this address")
	broker      = flag.String("broker", "", "be the worker, for the queue bench of this broker")
	endpoint    = flag.String("endpoint", "", "the URL that the worker calls")
	key         = flag.String("key", "", "the key of the signatures")
	batch       = flag.Int("batch", 1, "the most messages in one request of the worker")
	concurrency = flag.Int("concurrency", 8, "the worker's requests at a time")
)

func signature(id, timestamp string, body []byte) string {
	mac := hmac.New(sha256.New, []byte(*key))
	mac.Write([]byte(id + "." + timestamp + "."))
	mac.Write(body)
	return "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

// receive counts the messages of the requests that have a valid signature. A GET returns the count.
func receive() {
	var messages atomic.Int64
	http.HandleFunc("GET /", func(response http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(response, `{"messages":%d}`, messages.Load())
	})

	http.HandleFunc("POST /", func(response http.ResponseWriter, request *http.Request) {
		body, err := io.ReadAll(request.Body)
		header := request.Header.Get
		if err != nil || header("Webhook-Signature") != signature(header("Webhook-Id"), header("Webhook-Timestamp"), body) {
			response.WriteHeader(http.StatusUnauthorized)
			return
		}
		messages.Add(int64(bytes.Count(body, []byte(`"transactionId"`))))
		response.WriteHeader(http.StatusNoContent)
	})
	log.Fatal(http.ListenAndServe(*listen, nil))
}

type message struct {
	ID            string          `json:"id"`
	TransactionID string          `json:"transactionId"`
	PartitionID   string          `json:"partitionId"`
	LeaseID       string          `json:"leaseId"`
	Data          json.RawMessage `json:"data,omitempty"`
	Status        string          `json:"status,omitempty"`
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func call(client *http.Client, method, url string, header http.Header, body []byte) []byte {
	request := must(http.NewRequest(method, url, bytes.NewReader(body)))
	request.Header = header
	response := must(client.Do(request))
	defer response.Body.Close()

	text := must(io.ReadAll(response.Body))
	if response.StatusCode >= http.StatusMultipleChoices {
		log.Fatalf("%s: %d %s", url, response.StatusCode, text)
	}
	return text
}

// deliver sends the first messages, which are of one partition, and returns how many.
func deliver(client *http.Client, messages []message) int {
	count := 1
	for count < min(*batch, len(messages)) && messages[count].PartitionID == messages[0].PartitionID {
		count++
	}

	body := must(json.Marshal(messages[:count]))
	id, timestamp := messages[0].ID, strconv.FormatInt(time.Now().Unix(), 10)
	call(client, "POST", *endpoint, http.Header{
		"Content-Type":      {"application/json"},
		"Webhook-Id":        {id},
		"Webhook-Timestamp": {timestamp},
		"Webhook-Signature": {signature(id, timestamp, body)},
	}, body)
	return count
}

// work pops and acknowledges in large batches, and keeps the order of each partition.
func work(client *http.Client) {
	const pop = "/api/v1/pop/queue/bench?consumerGroup=worker&subscriptionMode=all&batch=500&partitions=8&wait=true"
	for {
		var popped struct{ Messages []message }
		if text := call(client, "GET", *broker+pop, http.Header{}, nil); len(text) == 0 {
			continue
		} else if err := json.Unmarshal(text, &popped); err != nil {
			log.Fatal(err)
		}

		for rest := popped.Messages; len(rest) > 0; {
			rest = rest[deliver(client, rest):]
		}

		for i := range popped.Messages {
			popped.Messages[i].Data, popped.Messages[i].Status = nil, "completed"
		}
		ack := must(json.Marshal(map[string]any{"consumerGroup": "worker", "acknowledgments": popped.Messages}))
		call(client, "POST", *broker+"/api/v1/ack/batch", http.Header{}, ack)
	}
}

func main() {
	flag.Parse()
	if *listen != "" {
		receive()
	}

	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: *concurrency, DisableCompression: true}}
	var workers sync.WaitGroup
	for range *concurrency {
		workers.Go(func() { work(client) })
	}
	workers.Wait()
}
