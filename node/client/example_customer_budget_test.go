package client_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/quorate/quorate/node/client"
)

func ExampleClient_CustomerBudget() {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { // stands in for a cluster
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"budget":"plans","customer":"cus_81","limits":[{"limit":"money_per_month","amount":5,"spent":1.25,"remaining":3.75}]}`)
	}))
	defer node.Close()
	c, err := client.New(client.Config{URLs: []string{node.URL}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	plan, err := c.CustomerBudget(context.Background(), "plans", "cus_81")
	if err != nil {
		log.Fatal(err)
	}
	for _, l := range plan.Limits {
		fmt.Printf("%s: %g of %g left\n", l.Limit, l.Remaining, l.Amount)
	}
	// Output:
	// money_per_month: 3.75 of 5 left
}
