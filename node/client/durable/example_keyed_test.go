package durable_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

// Each run answers the messages that arrive within two seconds of each other. On a cluster, send them with
// chat.Send(ctx, "ann", "message", text).
func ExampleKeyed() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	app, err := durable.New(durable.Config{Strict: true})
	if err != nil {
		log.Fatal(err)
	}

	chat := durable.Keyed(app, "chat:user", func(ctx context.Context, turns [][]string) ([][]string, error) {
		batch, err := durable.Signals[string](ctx, "message", durable.Quiet(2*time.Second))
		if err != nil {
			return nil, err
		}
		return append(turns, batch), durable.Publish(ctx, "answered", durable.Current(ctx).RunKey)
	})

	ann := durabletest.NewKey(ctx, chat, "ann", nil)
	fmt.Println(ann.Send("message", "hi").Send("message", "there").State())
	fmt.Println(ann.Send("message", "bye").State())
	fmt.Printf("%s\n", ann.RunOf(2).Published())
	// Output:
	// [[hi there]] <nil>
	// [[hi there] [bye]] <nil>
	// map[answered:"ann"]
}
