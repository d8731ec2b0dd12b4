module github.com/willow-project/willow/clients/conformance/tasks/drivers/go

go 1.26

require github.com/willow-project/willow/clients/go v0.0.0-20270108135841-ac5595b29109

replace github.com/willow-project/willow/clients/go => ../../../../go
