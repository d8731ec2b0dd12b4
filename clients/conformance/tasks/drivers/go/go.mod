module github.com/willow-project/willow/clients/conformance/tasks/drivers/go

go 1.26

require github.com/willow-project/willow/clients/go v0.0.0-20270102120132-3b50893a505d

replace github.com/willow-project/willow/clients/go => ../../../../go
