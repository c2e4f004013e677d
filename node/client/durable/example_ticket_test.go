package durable_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

// A web server gives this URL to the page that shows the task's progress.
func ExampleHandle_Ticket() {
	cluster := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { // a stand-in
		fmt.Fprint(w, `{"ticket":"qtk_example","scope":"progress"}`)
	}))
	defer cluster.Close()
	app, err := durable.New(durable.Config{Connection: client.Connection{URLs: []string{cluster.URL}}})
	if err != nil {
		log.Fatal(err)
	}

	handle := durable.Remote[string, string](app, "video:encode").Handle("t00000000000000000000000000")
	ticket, err := handle.Ticket(context.Background(), api.TicketRequest{Scope: api.TicketScopeProgress, Origin: "https://app.example.com"})
	fmt.Println(strings.TrimPrefix(ticket.URL, cluster.URL), err)
	// Output: /v1/tasks/t00000000000000000000000000/stream?ticket=qtk_example <nil>
}
