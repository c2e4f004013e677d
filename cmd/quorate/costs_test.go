package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

func TestCostsPrintEveryPage(t *testing.T) {
	estimated := api.CostPart{Calls: 1, Money: 0.1, MoneyExact: "0.1"}
	total := api.Cost{Calls: 3, Money: 2.100000001, MoneyExact: "2.100000001", Estimated: estimated}
	pages := map[string]api.CostList{
		"":     {Costs: []api.Cost{{AgentID: "007", Calls: 1, Money: 0.1, MoneyExact: "0.1", Estimated: estimated}}, Total: total, NextCursor: "next"},
		"next": {Costs: []api.Cost{{Remainder: true, Calls: 2, Money: 2.000000001, MoneyExact: "2.000000001"}}, Total: total},
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(pages[r.URL.Query().Get("cursor")])
	}))
	defer s.Close()
	cl, err := client.New(client.Config{URLs: []string{s.URL}})
	if err != nil {
		t.Fatal(err)
	}
	for cmd, want := range map[*budgetCostsCmd]string{
		{CSV: true}: "agent,calls,tokens_in,tokens_out,money,estimated_calls,estimated_money,unpriced_calls,unpriced_money,remainder ,2,0,0,2.000000001,0,0,0,0,true '007,1,0,0,0.1,1,0.1,0,0,false",
		{}:          "AGENT CALLS TOKENS-IN TOKENS-OUT MONEY ESTIMATED UNPRICED (remainder) 2 0 0 2.000000001 - - 007 1 0 0 0.1000 0.1000 - total 3 0 0 2.100000001 0.1000 -",
	} {
		var out, notes strings.Builder
		cmd.By = []string{"agent"}
		if err := cmd.Run(t.Context(), console{out: &out, err: &notes}, cl); err != nil || strings.Join(strings.Fields(out.String()), " ") != want || !strings.Contains(notes.String(), "1 of 3 calls") {
			t.Errorf("got %s%s%v; want %s", out.String(), notes.String(), err, want)
		}
	}
}

func TestOnlyATableCombinesAgentsUnasked(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		var reply any = api.CostList{Costs: []api.Cost{{AgentID: "bot-1"}}}
		switch {
		case !strings.Contains(r.FormValue("by"), "deployment"):
		case r.FormValue("fleet_id") == "old-release":
			w.WriteHeader(http.StatusBadRequest)
			reply = api.Error{Status: http.StatusBadRequest, Code: "bad_parameter"}
		default:
			reply = api.CostList{Costs: []api.Cost{{AgentID: "web/bot"}}}
		}
		_ = json.NewEncoder(w).Encode(reply)
	}))
	defer s.Close()
	cl, err := client.New(client.Config{URLs: []string{s.URL}})
	if err != nil {
		t.Fatal(err)
	}
	agent := []string{"agent"}
	for cmd, want := range map[*budgetCostsCmd]string{{By: agent}: "web/bot", {By: agent, CSV: true}: "bot-1",
		{By: agent, Fleet: "old-release"}: "bot-1", {By: []string{"deployment"}, CSV: true}: "web/bot"} {
		var out strings.Builder
		if err := cmd.Run(t.Context(), console{out: &out, err: &out}, cl); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("%+v: got %s and %v, want %s", cmd, out.String(), err, want)
		}
	}
}

func TestCostsByCustomer(t *testing.T) {
	var asked url.Values
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked = r.URL.Query()
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(api.CostList{Costs: []api.Cost{{Customer: "=1+1"}, {Customer: "007"}, {}, {Remainder: true}}, CustomersSince: "2026-01-02"})
	}))
	defer s.Close()
	cl, err := client.New(client.Config{URLs: []string{s.URL}})
	if err != nil {
		t.Fatal(err)
	}
	customer := []string{"customer"}
	for cmd, want := range map[*budgetCostsCmd]string{
		{By: customer}:            "CUSTOMER CALLS TOKENS-IN TOKENS-OUT MONEY =1+1 0 0 0 0.0000 007 0 0 0 0.0000 - 0 0 0 0.0000 (remainder) 0",
		{By: customer, CSV: true}: "remainder '=1+1,0,0,0,0.0000,0,0,0,0,false '007,0,",
		{CSV: true}:               "day,fleet,credential,model,agent,task,calls,",
		{Customer: new("0")}:      "days before 2026-01-02 are no longer stored by customer",
		{Customer: new("")}:       "",
	} {
		var out strings.Builder
		err := cmd.Run(t.Context(), console{out: &out, err: &out}, cl)
		if err != nil || !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
			t.Errorf("%+v: got %s and %v, want %s", cmd, out.String(), err, want)
		}
		if asked.Has("customer") != (cmd.Customer != nil) {
			t.Errorf("%+v: the request had %v, want a customer only with the flag", cmd, asked)
		}
	}
}
