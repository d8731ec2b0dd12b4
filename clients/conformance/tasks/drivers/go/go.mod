module github.com/willow-project/willow/clients/conformance/tasks/drivers/go

go 1.26

require github.com/willow-project/willow/clients/go v0.0.0-20270101221544-8a74a47fd3c3

replace github.com/willow-project/willow/clients/go => ../../../../go
