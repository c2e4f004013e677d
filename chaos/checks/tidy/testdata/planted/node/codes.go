package node

import told "github.com/quorate/quorate/node/api"

func refuse() []error {
	return []error{
		told.Errorf(404, 5, "nothing", told.RetryNo, "nothing"),
		&told.Error{Code: "nothing"},
		&told.Error{},
	}
}
