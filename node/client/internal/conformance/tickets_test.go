//go:build e2e && !race

package conformance_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
)

var eventLines = regexp.MustCompile(`event: (.*)\ndata: (.*)\n`)

func progressTickets(f *fixture) {
	inTurn(nil, readProgress)(f)
	scopeIgnored(f)
}

func readProgress(f *fixture) {
	w := f.flow(step("secret"), op{Do: "publish", Name: "stage", Item: "drafting"}, op{Do: "stream", Name: "draft", Item: "draft"})
	f.pass("secret")
	f.emit(f.next("chunks"), "Größe").send("return", nil)
	w.await(w.id, "completed")
	for _, scope := range []string{"", "all"} {
		got := w.send("ticket", scope, nil)
		f.equal("the scope "+scope+" is refused: "+got, strings.HasPrefix(got, "error "), true)
		f.contains("the error", got, "scope")
	}

	request, err := http.NewRequestWithContext(f.Context(), http.MethodGet, w.send("ticket", "progress", nil), nil)
	must(f.T, err)
	request.Header.Set("Origin", "https://app.example.com")
	transport := &http.Transport{TLSClientConfig: f.cluster.access.TLS.Clone(), DisableKeepAlives: true}
	response, err := transport.RoundTrip(request)
	must(f.T, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	must(f.T, err)
	var events []string
	for _, match := range eventLines.FindAllStringSubmatch(string(text), -1) {
		events = append(events, match[1]+" "+match[2])
	}
	f.equal("events", strings.Join(events, ", "), `values {"stage":"drafting"}, text {"step":"draft","text":"Größe"}, end {"state":"completed"}`)
}

// scopeIgnored gives the client a node that responds with a ticket without a scope.
func scopeIgnored(f *fixture) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"url":"wide","ticket":"wide","expires_at":"2030-01-01T00:00:00Z"}`)
	}))
	defer node.Close()
	f.startClient(f.through(node.URL))
	w := flow{fixture: f, id: "t00000000000000000000000000"}
	f.contains("a ticket without the scope", w.send("ticket", "progress", nil), "the node ignored the ticket's scope")
}
