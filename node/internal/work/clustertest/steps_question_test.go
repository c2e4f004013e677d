//go:build integration

package clustertest_test

import (
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func (h holder) askWithCode(code, name string, q api.Question) error {
	return nodetest.Err(h.request(api.StepsRequest{Code: code, Steps: []api.StepRequest{{Name: name, Question: &q}}}))
}

func TestCorrectedQuestionKeepsItsAnswer(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		corrected := api.Question{Text: "Approve order 7?"}
		c.ExpectCode("", h.askWithCode("old", "ok", api.Question{Text: "Aprove order 7?"}))
		c.ExpectCode("step_differs", h.askWithCode("", "ok", corrected))
		c.ExpectCode("", h.askWithCode("new", "ok", corrected))
		must(h.signal("ok", "true", ""))(t)
		c.ExpectCode("", h.askWithCode("", "ok", corrected))
		c.ExpectCode("step_differs", h.askWithCode("new", "ok", api.Question{Text: "Approve order 8?"}))
		c.ExpectCode("step_differs", h.askWithCode("new", "ok", api.Question{Text: corrected.Text, To: "bob"}))
	})
}

func TestAccessTokenVariesOnlyOutsideALoop(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		first := api.Question{Text: "https://x.test/approve/3f2a9c1d5e7b4a60"}
		second := api.Question{Text: "https://x.test/approve/9b1c7e2f0a4d6c38"}
		c.ExpectCode("", h.askWithCode("", "ok", first))
		c.ExpectCode("", h.askWithCode("", "ok", second))
		c.ExpectCode("", h.askWithCode("", "ok~2", second))
		c.ExpectCode("step_differs", h.askWithCode("", "ok", second))
		c.ExpectCode("step_differs", h.askWithCode("", "ok~2", first))
	})
}
