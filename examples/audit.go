// Sends batches of events with retries, and searches. docs/clients.md says how to run it.
package main

import (
	"crypto/rand"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"
)

const server = "http://127.0.0.1:8001"

var client = &http.Client{Timeout: 30 * time.Second}

func call(method, path, body string, header http.Header) ([]byte, error) {
	header.Set("Authorization", "Bearer "+os.Getenv("SCRIBE_API_KEY"))
	deadline := time.Now().Add(4 * time.Minute)
	for {
		request, err := http.NewRequest(method, server+path, strings.NewReader(body))
		if err != nil {
			return nil, err
		}
		request.Header = header
		var answer []byte
		wait := time.Second
		response, err := client.Do(request)
		if err == nil {
			answer, err = io.ReadAll(response.Body)
			response.Body.Close()
		}
		if err == nil {
			err = fmt.Errorf("%s: %s", response.Status, answer)
			switch response.StatusCode {
			case 200:
				return answer, nil
			case 429, 502, 503, 504:
				if seconds, err := strconv.Atoi(response.Header.Get("Retry-After")); err == nil {
					wait = time.Duration(seconds) * time.Second
				}
			default:
				return nil, err
			}
		}
		if time.Now().Add(wait).After(deadline) {
			return nil, err
		}
		log.Print("retrying after ", err)
		time.Sleep(wait)
	}
}

// A Writer numbers its requests, so that the ledger keeps one row for all of them. Give each goroutine its own.
type Writer struct {
	id     [16]byte
	number int
}

func (writer *Writer) Append(batch string) error {
	if writer.number == 0 {
		if _, err := rand.Read(writer.id[:]); err != nil {
			return err
		}
	}
	writer.number++
	key := fmt.Sprintf("scribe-writer/%x/%d", writer.id, writer.number)
	header := http.Header{"Content-Type": {"application/x-ndjson"}, "Idempotency-Key": {key}}
	_, err := call("POST", "/api/v1/events/audit", batch, header)
	if err != nil {
		writer.number = 0 // The batch may still be stored, so the next one needs a new writer.
	}
	return err
}

func main() {
	var writer Writer
	for _, batch := range []string{`{"user":"u17","action":"login"}
{"user":"u42","action":"refund"}`, `{"user":"u42","action":"logout"}`} {
		if err := writer.Append(batch); err != nil {
			log.Fatal(err)
		}
	}

	query := url.QueryEscape(`{stream="audit"} | json | user="u17"`)
	since := time.Now().UTC().Add(-time.Hour).Format(time.RFC3339)
	found, err := call("GET", "/api/v1/records?format=ndjson&since="+since+"&query="+query, "", http.Header{})
	if err != nil {
		log.Fatal(err)
	}
	os.Stdout.Write(found)
}
