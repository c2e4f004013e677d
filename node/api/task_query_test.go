package api_test

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/node/api"
)

func ExampleErrorCause() {
	fmt.Println(api.ErrorCause("StepError: step 'order' failed (failed): step \"charge\" failed: CardError: declined\nTraceback"))
	fmt.Println(len(api.ErrorCause(strings.Repeat("€", api.MaxCauseBytes))))
	// Output:
	// CardError: declined
	// 255
}
