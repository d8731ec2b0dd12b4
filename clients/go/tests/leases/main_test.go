package leases_test

import (
	"testing"

	"github.com/willow-project/willow/clients/go/willowtest"
)

func TestMain(m *testing.M) { willowtest.Main(m) }
