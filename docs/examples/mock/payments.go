package main

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"
)

// A provider takes payments on a checkout page, and sends mail. A request with a known key changes nothing.
type provider struct {
	mu        sync.Mutex // guards the maps and their values
	payments  map[string]*payment
	checkouts map[string]*payment
	mail      map[string]message
}

type payment struct {
	Key            string `json:"key"`
	Cents          int    `json:"cents"`
	NotifyURL      string `json:"notify_url"`
	CheckoutURL    string `json:"checkout_url"`
	Status         string `json:"status"` // pending, paid, declined, refunded or closed
	RefundRequests int    `json:"refund_requests"`
}

type message struct {
	Key  string `json:"key"`
	To   string `json:"to"`
	Text string `json:"text"`
}

func handleProvider() {
	p := &provider{payments: map[string]*payment{}, checkouts: map[string]*payment{}, mail: map[string]message{}}
	for pattern, handler := range map[string]http.HandlerFunc{
		"POST /payments":        p.create,
		"GET /payments":         p.find,
		"POST /payments/refund": p.refund,
		"GET /checkout/{id}":    p.showCheckout,
		"POST /checkout/{id}":   p.finishCheckout,
		"POST /mail":            p.send,
		"GET /records":          p.records,
	} {
		http.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			p.mu.Lock()
			defer p.mu.Unlock()
			handler(w, r)
		})
	}
}

func (p *provider) create(w http.ResponseWriter, r *http.Request) {
	var in payment
	if !decode(w, r, &in) {
		return
	}
	if p.payments[in.Key] == nil {
		id := rand.Text()
		in.Status = "pending"
		in.CheckoutURL = "http://" + r.Host + "/checkout/" + id
		p.payments[in.Key] = &in
		p.checkouts[id] = &in
		go notify(in.NotifyURL, in.Status)
	}
	respond(w, "checkout_url", p.payments[in.Key].CheckoutURL)
}

func (p *provider) find(w http.ResponseWriter, r *http.Request) {
	found := p.payments[r.FormValue("key")]
	if found == nil {
		http.NotFound(w, r)
		return
	}
	respond(w, "status", found.Status)
}

// refund returns a payment. It closes an unpaid checkout, even one whose request has yet to arrive.
func (p *provider) refund(w http.ResponseWriter, r *http.Request) {
	var in struct{ Key string }
	if !decode(w, r, &in) {
		return
	}
	if p.payments[in.Key] == nil {
		p.payments[in.Key] = &payment{Key: in.Key, Status: "pending"}
	}
	found := p.payments[in.Key]
	found.RefundRequests++
	switch found.Status {
	case "paid":
		found.Status = "refunded"
		fmt.Println("refunded", in.Key)
	case "pending":
		found.Status = "closed"
	}
	respond(w, "status", found.Status)
}

func (p *provider) showCheckout(w http.ResponseWriter, r *http.Request) {
	found := p.checkouts[r.PathValue("id")]
	if found == nil {
		http.NotFound(w, r)
		return
	}
	fmt.Fprint(w, `<!doctype html><title>Mock payment</title><body style="font-family: system-ui; text-align: center"><h1>Mock payment</h1>`)
	if found.Status != "pending" {
		fmt.Fprintf(w, "<p>Status: %s. You can close this tab.", found.Status)
		return
	}
	fmt.Fprintf(w, `<form method="post"><button name="status" value="paid">Pay $%.2f</button>
		<button name="status" value="declined">Decline</button></form>`, float64(found.Cents)/100)
}

func (p *provider) finishCheckout(w http.ResponseWriter, r *http.Request) {
	found := p.checkouts[r.PathValue("id")]
	if found != nil && found.Status == "pending" {
		found.Status = "declined"
		if r.FormValue("status") == "paid" {
			found.Status = "paid"
		}
		fmt.Println(found.Status, found.Key)
		go notify(found.NotifyURL, found.Status)
	}
	p.showCheckout(w, r)
}

// notify repeats a callback for five minutes, until it is accepted or rejected. The program's exit abandons it.
func notify(url, status string) {
	client := http.Client{Timeout: 10 * time.Second}
	for end := time.Now().Add(5 * time.Minute); time.Now().Before(end); time.Sleep(time.Second) {
		response, err := client.Post(url, "application/json", strings.NewReader(`{"status":"`+status+`"}`))
		if err != nil {
			continue
		}
		response.Body.Close()
		if response.StatusCode < 500 && response.StatusCode != http.StatusTooManyRequests {
			return
		}
	}
}

func (p *provider) send(w http.ResponseWriter, r *http.Request) {
	var in message
	if !decode(w, r, &in) {
		return
	}
	if strings.HasPrefix(in.To, "bounce@") {
		http.Error(w, "the mailbox does not exist", http.StatusUnprocessableEntity)
		return
	}
	if _, sent := p.mail[in.Key]; !sent {
		p.mail[in.Key] = in
		fmt.Println("mailed", in.Key)
	}
	respond(w, "status", "sent")
}

func (p *provider) records(w http.ResponseWriter, _ *http.Request) {
	_ = json.NewEncoder(w).Encode(map[string]any{"payments": p.payments, "mail": p.mail}) // the caller may have left
}

func decode(w http.ResponseWriter, r *http.Request, into any) bool {
	err := json.NewDecoder(r.Body).Decode(into)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
	}
	return err == nil
}
