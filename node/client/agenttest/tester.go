package agenttest

import (
	"encoding/json"
	"fmt"
)

// fareText is the source given to a tester: [fare] without the coverage instrumentation.
const fareText = `func fare(age, km int) int {
	if km < 1 {
		return -1
	}
	price := 2
	if km > 10 {
		price = 6
	}
	if age < 6 {
		return 0
	}
	if age < 18 {
		price = price / 2
	}
	if km > 100 {
		price = price + 20
	}
	return price
}`

const (
	fareBranches = 10 // five conditions, each true or false
	coveredShare = 80 // required branch coverage, in percent
)

// fare is the function under test. It reports the value of each condition to took.
func fare(age, km int, took func(condition int, holds bool) bool) int {
	if took(0, km < 1) {
		return -1
	}
	price := 2
	if took(1, km > 10) {
		price = 6
	}
	if took(2, age < 6) {
		return 0
	}
	if took(3, age < 18) {
		price = price / 2
	}
	if took(4, km > 100) {
		price = price + 20
	}
	return price
}

func tester() role {
	return role{text: fareText, checkResult: covers,
		words: `Write test cases for the function in the input's text that take at least 80 % of its branches: each condition holds in some case, and does not in another. ` +
			`Answer with a JSON object: "cases" is a list of objects with "age", "km" and "want", the result that is right.`}
}

// covers runs the agent's test cases against fare. It executes no code from the agent.
func covers(result json.RawMessage) error {
	var got struct {
		Cases []struct {
			Age  *int `json:"age"`
			Km   *int `json:"km"`
			Want *int `json:"want"`
		} `json:"cases"`
	}
	if err := json.Unmarshal(result, &got); err != nil {
		return fmt.Errorf("the result is not a JSON object with cases: %.100s", result)
	}
	seen := map[[2]int]bool{}
	for i, c := range got.Cases {
		if c.Age == nil || c.Km == nil || c.Want == nil {
			return fmt.Errorf("case %d lacks age, km or want", i+1)
		}
		is := fare(*c.Age, *c.Km, func(condition int, holds bool) bool {
			way := 0
			if holds {
				way = 1
			}
			seen[[2]int{condition, way}] = true
			return holds
		})
		if is != *c.Want {
			return fmt.Errorf("fare(%d, %d) is %d, but case %d expects %d", *c.Age, *c.Km, is, i+1, *c.Want)
		}
	}
	if share := 100 * len(seen) / fareBranches; share < coveredShare {
		return fmt.Errorf("its %d cases cover %d of %d branches (%d%%), but must cover %d%%", len(got.Cases), len(seen), fareBranches, share, coveredShare)
	}
	return nil
}
