module github.com/willow-project/willow/clients/conformance/tasks/drivers/go

go 1.26

require github.com/willow-project/willow/clients/go v0.0.0-20270103114034-a762cff94efb

replace github.com/willow-project/willow/clients/go => ../../../../go
