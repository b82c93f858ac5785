package costs_test

import _ "github.com/seglog/seglog/internal/testkit/effort" // so that the package accepts the flags of all tests on every system
