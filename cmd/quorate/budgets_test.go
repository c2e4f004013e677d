package main

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestBudgetUsageIsShortAndHasNoExponent(t *testing.T) {
	got := budgetUsage([]api.BudgetUse{{Limit: "money_per_day", Spent: 6.3e-05}, {Limit: "money_per_task", TaskID: "a", Percent: 10, Spent: 0.1},
		{Limit: "money_per_task", TaskID: "b", Percent: 50, Spent: 0.5}, {Limit: "money_per_task", TaskID: "c"}})
	if want := "0% of money per day (0.000063 spent), 50% of money per task b (0.5 spent) +2 with --json"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
