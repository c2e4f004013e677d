//go:build e2e

package e2etest_test

import (
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

func TestLayersFitOneLineInABrowser(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	c := realtime.StartSecure(t, 1)
	_, token := c.As(0, api.NewToken{Name: "ann", Roles: []string{api.RoleAdmin}})
	if _, err := c.Admin.Submit(t.Context(), api.TaskSpec{Action: "pack", Target: "box"}); err != nil {
		t.Fatal(err)
	}
	b.open("https://" + c.Nodes[0].APIAddr() + "/ui/")
	b.await("the login form", "document.activeElement.name === 'token'")
	b.press(token.Token, "Enter")
	b.await("both totals beside the layers", "document.readyState === 'complete' && document.querySelectorAll('#strip p').length === 2")
	for _, width := range []int{375, 1181, 1280, 1501} {
		b.call("Emulation.setDeviceMetricsOverride", map[string]any{"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false})
		if lines := b.eval("new Set([...document.querySelectorAll('.layers li')].map(e => e.offsetTop)).size"); lines != "1" {
			t.Errorf("at %d pixels, the layers take %s lines, want 1", width, lines)
		}
		if b.eval("document.documentElement.scrollWidth <= innerWidth") != "true" {
			t.Errorf("at %d pixels, the page scrolls sideways", width)
		}
	}
}
