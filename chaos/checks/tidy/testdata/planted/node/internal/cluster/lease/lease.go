package lease

import _ "github.com/quorate/quorate/node/internal/work/tasks"
