// Command mock is a model, a bank, a shop and a payment provider for trying the examples by hand. It prints each payment.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
)

func main() {
	address := flag.String("listen", "127.0.0.1:8099", "listen address")
	flag.Parse()

	var b bank
	http.HandleFunc("POST /refunds", b.pay)
	http.HandleFunc("GET /refunds/{order}", b.find)
	http.Handle("POST /shop/{action}", new(shop))
	http.HandleFunc("GET /jobs", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `[{"customer":"acme","rows":2},{"customer":"globex","rows":3}]`)
	})
	http.HandleFunc("POST /complete", complete)
	http.HandleFunc("POST /stream", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "The moon moves the sea.")
	})
	handleModel()
	handleProvider()
	log.Fatal(http.ListenAndServe(*address, nil))
}

func complete(w http.ResponseWriter, r *http.Request) {
	var in struct{ Prompt string }
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	verb, rest, _ := strings.Cut(in.Prompt, ": ")
	answers := map[string]string{
		"plan":   "https://example.org/a\nhttps://example.org/b",
		"read":   "notes on " + rest,
		"revise": "For " + strings.Replace(rest, "\n", ": ", 1),
		"judge":  "approve",
	}
	respond(w, "text", answers[verb])
}

// A bank has no idempotency keys, so it pays for every request.
type bank struct{ receipts sync.Map }

func (b *bank) pay(w http.ResponseWriter, r *http.Request) {
	var in struct{ Order string }
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	receipt := "receipt for " + in.Order
	b.receipts.Store(in.Order, receipt)
	fmt.Println("paid", in.Order)
	respond(w, "receipt", receipt)
}

func (b *bank) find(w http.ResponseWriter, r *http.Request) {
	receipt, paid := b.receipts.Load(r.PathValue("order"))
	if !paid {
		http.NotFound(w, r)
		return
	}
	respond(w, "receipt", receipt)
}

// A shop prints each request. It cannot ship until it has made a refund, so the first order is rolled back.
type shop struct{ ships atomic.Bool }

func (s *shop) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var in struct{ Key, Order string }
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	action := r.PathValue("action")
	if action == "ship" && !s.ships.Load() {
		http.Error(w, "the warehouse is unavailable", http.StatusServiceUnavailable)
		return
	}
	if action == "refund" {
		s.ships.Store(true)
	}
	fmt.Println(action, in.Key)
	respond(w, "receipt", "receipt for "+in.Order)
}

func respond(w http.ResponseWriter, field string, value any) {
	_ = json.NewEncoder(w).Encode(map[string]any{field: value}) // the caller may have been killed
}
