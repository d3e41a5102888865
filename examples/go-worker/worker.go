// Worker posts each message of the queue "webhooks" to a URL, in order for each partition. See ../README.md.
package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

const concurrency = 4

var (
	broker = cmp.Or(os.Getenv("QUEEN_URL"), "http://localhost:6632")
	client = http.Client{
		Timeout:       20 * time.Second,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
)

type message struct {
	ID, TransactionID, Partition, PartitionID, LeaseID string
	Data                                               json.RawMessage
}

func send(method, address string, header http.Header, body []byte) (status int, text []byte, err error) {
	request, err := http.NewRequest(method, address, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	request.Header = header
	response, err := client.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	text, err = io.ReadAll(response.Body)
	if response.StatusCode >= 300 {
		err = fmt.Errorf("HTTP %d", response.StatusCode)
	}
	return response.StatusCode, text, err
}

func isPermanent(status int) bool {
	return status >= 300 && status < 500 && status != http.StatusRequestTimeout && status != http.StatusTooManyRequests
}

// call repeats the request while the broker is unreachable or busy. Without content, result stays as it is.
func call(ctx context.Context, method, path string, body []byte, result any) error {
	header := http.Header{}
	if token := os.Getenv("QUEEN_TOKEN"); token != "" {
		header.Set("Authorization", "Bearer "+token)
	}
	for {
		status, text, err := send(method, broker+"/api/v1"+path, header, body)
		switch {
		case status == http.StatusNoContent:
			return nil
		case err == nil:
			return json.Unmarshal(text, result)
		case isPermanent(status):
			return fmt.Errorf("%w: %s", err, text)
		}
		log.Printf("retrying: %v", err)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(time.Second):
		}
	}
}

// deliver returns the ack's status: "failed" is retried after the queue's retryDelay, and "dlq" is not retried.
func deliver(target string, m message) (status, reason string) {
	// A crash before the ack repeats the delivery. The key lets the receiver notice that.
	header := http.Header{"Content-Type": {"application/json"}, "Idempotency-Key": {m.ID}}
	switch code, _, err := send("POST", target, header, m.Data); {
	case err == nil:
		return "completed", ""
	case isPermanent(code):
		return "dlq", err.Error()
	default:
		return "failed", err.Error()
	}
}

func work(ctx context.Context, target string) error {
	host, _ := os.Hostname()
	pop := url.Values{
		"consumerGroup":    {"delivery"},
		"consumer":         {fmt.Sprintf("%s-%d", host, os.Getpid())}, // the dashboard shows it as the holder of a lease
		"subscriptionMode": {"all"},
		"batch":            {"1"},
		"leaseSeconds":     {"30"}, // longer than a delivery can take
		"wait":             {"true"},
		"timeout":          {"2000"}, // also how long an idle worker takes to stop
	}
	for ctx.Err() == nil {
		var popped struct{ Messages []message }
		if err := call(ctx, "GET", "/pop/queue/webhooks?"+pop.Encode(), nil, &popped); err != nil {
			return err
		}
		for _, m := range popped.Messages {
			status, reason := deliver(target, m)
			ack, _ := json.Marshal(map[string]string{
				"transactionId": m.TransactionID, "partitionId": m.PartitionID, "leaseId": m.LeaseID,
				"status": status, "error": reason,
			})
			var results [1]struct{ Success bool }
			if err := call(ctx, "POST", "/ack", ack, &results); err != nil {
				return err
			}
			// The ack of an expired lease fails with HTTP 200, and the message is delivered again.
			if !results[0].Success {
				status = "not acknowledged"
			}
			fmt.Printf("%s: %s %s\n", m.Partition, m.TransactionID, status)
		}
	}
	return nil
}

func isHTTP(address string) bool {
	u, err := url.Parse(address)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != ""
}

func main() {
	if len(os.Args) != 2 || !isHTTP(os.Args[1]) {
		log.Fatal("usage: go run worker.go http(s)://HOST/PATH")
	}
	// Requests in progress finish, so that no partition has to wait for its lease to expire.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var workers sync.WaitGroup
	for range concurrency {
		workers.Add(1)
		go func() {
			defer workers.Done()
			if err := work(ctx, os.Args[1]); err != nil {
				log.Fatal(err)
			}
		}()
	}
	workers.Wait()
}
