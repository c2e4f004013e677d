//go:build e2e

package e2etest_test

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// The browser verifies a record's inclusion proof and detects a forged checkpoint.
func TestRecordsProvedInABrowser(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	c := realtime.Start(t, 1, realtime.Single)
	n := c.Nodes[0]
	for i := range 5 { // so that the proof has several levels
		c.Submit(n, api.TaskSpec{Action: "vet", Target: fmt.Sprint(i)})
	}
	id := c.Submit(n, api.TaskSpec{Action: "vet", Target: "go"})
	if _, err := n.Cancel(t.Context(), id, "ann", "not needed „any more“"); err != nil {
		t.Fatal(err)
	}
	b.open("http://" + n.APIAddr() + "/ui/tasks/" + id)
	press := `document.querySelector('#story details').open = true; document.querySelector('#story [data-says]').click()`
	b.eval(press)
	b.await("the proof to verify", `document.querySelector('#story output').textContent.startsWith('Verified: record ')`)
	b.eval(`const ask = window.fetch; window.fetch = async (...args) => {
		const answer = await ask(...args);
		if (!String(args[0]).startsWith('/ui/proof')) return answer;
		const pieces = await answer.json();
		pieces.proof.checkpoint = pieces.proof.checkpoint.replace(/time \d/, 'time 2');
		return new Response(JSON.stringify(pieces));
	}`)
	b.eval(press)
	b.await("the forged checkpoint to be rejected", `document.querySelector('#story output').textContent === 'Verification failed: only 0 of 1 nodes signed the log.'`)
}
