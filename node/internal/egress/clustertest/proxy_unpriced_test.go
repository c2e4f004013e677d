//go:build integration

package clustertest_test

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// A model without a price is charged the fallback price, and is reported everywhere until it gets one.
func TestUnpricedModels(t *testing.T) {
	runMetered(t, 3, func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"usage":{"input_tokens":1000,"output_tokens":100}}`)
	}, func(t *testing.T, m metered) {
		ctx, other := t.Context(), m.Nodes[2].ClientWith(m.Token(api.NewToken{Name: "root", Roles: []string{api.RoleAdmin}}))
		header := func() string {
			resp, err := m.HTTP(m.token).Post(m.Nodes[0].URL+"/v1/proxy/models/v1/messages", "application/json", strings.NewReader(`{"model":"novel"}`))
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusOK {
				t.Fatal(resp.Status, err)
			}
			return resp.Header.Get("X-Quorate-Warning")
		}
		reports := func() map[string]string {
			put, err1 := other.PutBudget(ctx, api.Budget{Name: "month", MonthMoney: 100})
			list, err2 := other.Budgets(ctx)
			x, err3 := other.Credential(ctx, "models")
			doctor, err4 := other.Doctor(ctx)
			if err1 != nil || err2 != nil || err3 != nil || err4 != nil {
				t.Fatal(err1, err2, err3, err4)
			}
			all := map[string]string{"put": put.Warning, "list": list.Budgets[0].Warning, "credential": x.PriceWarning, "doctor": ""}
			if i := slices.IndexFunc(doctor.Checks, func(c api.DoctorCheck) bool { return c.Name == "unpriced models of budget month" }); i >= 0 {
				all["doctor"] = doctor.Checks[i].Detail + doctor.Checks[i].Hint
			}
			all["header"] = header()
			return all
		}
		header()
		m.awaitCosts(1, 0.015)
		for where, text := range reports() {
			if !strings.Contains(text, `"novel"`) || !strings.Contains(text, "credential put models") {
				t.Errorf("%s: %q", where, text)
			}
		}
		m.put(api.NewCredential{Prices: []string{"novel=1/1"}})
		for where, text := range reports() {
			if text != "" {
				t.Errorf("%s with a price: %q", where, text)
			}
		}
		m.put(api.NewCredential{Origin: "https://models.example", Header: "x-api-key: @-", Secret: upstreamSecret, Allow: []string{"* /**"}, FleetID: "other", Replace: true})
		v, err := m.ClientIn("other", "ann", api.RoleAdmin).PutBudget(ctx, api.Budget{Name: "own", Credential: "models", Money: 1})
		if err != nil || !strings.Contains(v.Warning, "has no prices") || strings.Contains(v.Warning, "novel") {
			t.Errorf("another fleet's budget for a credential without prices: %q, %v", v.Warning, err)
		}
	})
}
