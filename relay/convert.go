package relay

import "github.com/postrider/postrider/relay/internal/spec"

func toConfig(v Config) spec.Config {
	return spec.Config{
		Databases:      each(v.Databases, toDatabase),
		Brokers:        v.Brokers,
		Routes:         each(v.Routes, toRoute),
		Targets:        eachValue(v.Targets, toTarget),
		Lease:          v.Lease,
		PublishTimeout: v.PublishTimeout,
		DrainTimeout:   v.DrainTimeout,
		Memory:         v.Memory,
		Active:         v.Active,
		MaxRate:        v.MaxRate,
		Host:           v.Host,
		Version:        v.Version,
		Logger:         v.Logger,
		PlainKeys:      v.PlainKeys,
		Trace:          v.Trace,
		Opened:         v.Opened,
	}
}

func toDatabase(v Database) spec.Database { return spec.Database(v) }

func toRoute(v Route) spec.Route {
	return spec.Route{
		Topic:       v.Topic,
		Database:    v.Database,
		Schema:      v.Schema,
		Broker:      v.Broker,
		Destination: v.Destination,
		Format:      v.Format,
		Source:      v.Source,
		Headers:     v.Headers,
		OnFailure:   v.OnFailure,
		MaxAttempts: v.MaxAttempts,
		Retry:       spec.Retry(v.Retry),
		ExpireAfter: v.ExpireAfter,
		Resolve:     v.Resolve,
		Serializer:  v.Serializer,
		Branches:    each(v.Branches, toBranch),
		Drop:        v.Drop,
		Formerly:    v.Formerly,
	}
}

func toBranch(v Branch) spec.Branch {
	return spec.Branch{
		Name:        v.Name,
		Type:        v.Type,
		WhenHeaders: v.WhenHeaders,
		Retired:     v.Retired,
		Route:       toRoute(v.Route),
	}
}

func toTarget(v Target) spec.Target { return spec.Target(v) }

func fromDrainReport(v spec.DrainReport) DrainReport {
	return DrainReport{
		Delivered: v.Delivered,
		Dead:      v.Dead,
		Dropped:   v.Dropped,
		Left:      each(v.Left, fromLeftover),
	}
}

func fromLeftover(v spec.Leftover) Leftover { return Leftover(v) }

func fromStatus(v spec.Status) Status {
	return Status{
		Databases:    each(v.Databases, fromDatabaseStatus),
		Brokers:      each(v.Brokers, fromBrokerStatus),
		MaxRate:      v.MaxRate,
		ReloadFailed: v.ReloadFailed,
	}
}

func fromDatabaseStatus(v spec.DatabaseStatus) DatabaseStatus {
	return DatabaseStatus{
		Name:               v.Name,
		Server:             v.Server,
		Report:             v.Report,
		Error:              v.Error,
		Wakeup:             v.Wakeup,
		Read:               v.Read,
		Tailing:            v.Tailing,
		TailFallback:       v.TailFallback,
		Reached:            v.Reached,
		Added:              v.Added,
		DiskBytes:          v.DiskBytes,
		DiskBudgetBytes:    v.DiskBudgetBytes,
		Housekeeping:       v.Housekeeping,
		UnownedLanes:       v.UnownedLanes,
		ConflictingRelays:  v.ConflictingRelays,
		OldServerEvents:    v.OldServerEvents,
		InboxGaps:          v.InboxGaps,
		Capture:            (*CaptureStatus)(v.Capture),
		Instance:           v.Instance,
		Lanes:              v.Lanes,
		Relays:             v.Relays,
		InMemory:           v.InMemory,
		MemoryBytes:        v.MemoryBytes,
		Destinations:       each(v.Destinations, fromDestinationStatus),
		NoRoute:            v.NoRoute,
		Paused:             v.Paused,
		BranchWaits:        each(v.BranchWaits, fromBranchWait),
		Failing:            each(v.Failing, fromFailingDestination),
		SchemaTroubles:     v.SchemaTroubles,
		Counts:             Counts(v.Counts),
		Delivered:          each(v.Delivered, fromTypeCount),
		Dropped:            each(v.Dropped, fromDropCount),
		LastSettle:         v.LastSettle,
		LastFetch:          v.LastFetch,
		DueSince:           v.DueSince,
		PublishSeconds:     v.PublishSeconds,
		FetchSeconds:       v.FetchSeconds,
		SettleSeconds:      v.SettleSeconds,
		CommitToAckSeconds: v.CommitToAckSeconds,
	}
}

func fromDestinationStatus(v spec.DestinationStatus) DestinationStatus { return DestinationStatus(v) }

func fromBranchWait(v spec.BranchWait) BranchWait { return BranchWait(v) }

func fromFailingDestination(v spec.FailingDestination) FailingDestination {
	return FailingDestination(v)
}

func fromTypeCount(v spec.TypeCount) TypeCount { return TypeCount(v) }

func fromDropCount(v spec.DropCount) DropCount { return DropCount(v) }

func fromBrokerStatus(v spec.BrokerStatus) BrokerStatus { return BrokerStatus(v) }

func fromRoute(v spec.Route) Route {
	return Route{
		Topic:       v.Topic,
		Database:    v.Database,
		Schema:      v.Schema,
		Broker:      v.Broker,
		Destination: v.Destination,
		Format:      v.Format,
		Source:      v.Source,
		Headers:     v.Headers,
		OnFailure:   v.OnFailure,
		MaxAttempts: v.MaxAttempts,
		Retry:       Retry(v.Retry),
		ExpireAfter: v.ExpireAfter,
		Resolve:     v.Resolve,
		Serializer:  v.Serializer,
		Branches:    each(v.Branches, fromBranch),
		Drop:        v.Drop,
		Formerly:    v.Formerly,
	}
}

func fromBranch(v spec.Branch) Branch {
	return Branch{
		Name:        v.Name,
		Type:        v.Type,
		WhenHeaders: v.WhenHeaders,
		Retired:     v.Retired,
		Route:       fromRoute(v.Route),
	}
}

func fromPreview(v spec.Preview) Preview {
	return Preview{
		Database:       v.Database,
		Messages:       each(v.Messages, fromPreviewMessage),
		Report:         v.Report,
		Findings:       v.Findings,
		SchemaTroubles: v.SchemaTroubles,
		Err:            v.Err,
	}
}

func fromPreviewMessage(v spec.PreviewMessage) PreviewMessage {
	return PreviewMessage{
		Identity:    v.Identity,
		Topic:       v.Topic,
		Branch:      v.Branch,
		Key:         v.Key,
		Type:        v.Type,
		Outcome:     Outcome(v.Outcome),
		Reason:      v.Reason,
		Broker:      v.Broker,
		Format:      v.Format,
		Destination: v.Destination,
		ContentType: v.ContentType,
		Headers:     v.Headers,
		Bytes:       v.Bytes,
		Tombstone:   v.Tombstone,
		Payload:     v.Payload,
	}
}

func each[A, B any](in []A, f func(A) B) []B {
	if in == nil {
		return nil
	}
	out := make([]B, len(in))
	for i, v := range in {
		out[i] = f(v)
	}
	return out
}

func eachValue[A, B any](in map[string]A, f func(A) B) map[string]B {
	out := make(map[string]B, len(in))
	for k, v := range in {
		out[k] = f(v)
	}
	return out
}
