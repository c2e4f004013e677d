package control

import _ "github.com/quorate/quorate/ledger/task"
