package connstr

import (
	"slices"
	"testing"
)

func TestBroker(t *testing.T) {
	accepts(t, Broker, [][2]string{
		{"nats://a,nats://b", "nats://a,b"},
		{" 'NATS://a:1, nats://b:2/?create_stream=true' ", "nats://a:1,b:2?create_stream=true"},
		{"nats://u:p@a:1,nats://u:p@b:2", "nats://u:p@a:1,b:2"},
		{"nats://token@a nats://b", "nats://token@a,b"},
		{"nats://u:p@s/s?%@a:1?stream=s", "nats://u:p%40s%2Fs%3F%25@a:1?stream=s"},
		{"nats://a:1?creds_file=/me@home/x", "nats://a:1?creds_file=/me@home/x"},
		{"kafka://a:9092,kafka://b:9092", "kafka://a:9092,b:9092"},
		{"amqps://u:p@a/%2F;amqps://u:p@b/%2F", "amqps://u:p@a,b/%2F"},
		{"valkey://:p/w@a:6379/1", "redis://:p%2Fw@a:6379/1"},
		{"HTTPS://h/@me/{destination}?query=a@b", "https://h/@me/{destination}?query=a@b"},
		{"https://h/a,nats://b", "https://h/a,nats://b"},
		{"file:out@home.jsonl", "file:out@home.jsonl"},
		{"stdout", "stdout:"},
		{"sqs://", "sqs://"},
		{"pubsub://example.com:project", "pubsub://example.com:project"},
		{"sql+postgresql+asyncpg://u:p@ss@db/bank?apply=credit&pgbouncer=true&schema=s", "sql+postgres://u:p%40ss@db/bank?apply=credit&schema=s"},
		{"sql+jdbc:postgresql://db/bank?user=u&currentSchema=s", "sql+postgres://u@db/bank?schema=s"},
		{"SQL+mariadb://db/bank?connect_timeout=5&useSSL=true", "sql+mysql://db/bank?connect_timeout=5&ssl-mode=REQUIRED"},
		{"sql+host=db dbname=bank consumer=c", "sql+postgres://db/bank?consumer=c"},
		{"sql+file:bank.db?record_only=true&cache=shared", "sql+sqlite:bank.db?record_only=true"},
	})
	refuses(t, Broker, [][2]string{
		{"a:4222,b:4222", "probably nats://"},
		{"localhost:9092", "probably kafka://"},
		{"hunter2", "the scheme is missing"},
		{"u:hunter2@a:4222", "not a URL"},
		{"nats://u:hunter2", "percent-encode"},
		{"nats://a,tls://b", "different schemes"},
		{"nats://u:hunter2@a,nats://u:hunter3@b", "different credentials"},
		{"sql+mysql://db/bank?aply=credit", "aply is unknown"},
		{"SASL_SSL://a:9092", "kafka://"},
		{"postgres://u:hunter2@db/bank", "sql+postgres"},
	})
}

func TestBroker_NotesAnAtThatMayBelongToThePath(t *testing.T) {
	for text, want := range map[string]Parsed{
		"amqp://u:Zq@127.0.0.1:23114/team@prod":   {URL: "amqp://u:Zq%40127.0.0.1%3A23114%2Fteam@prod", Notes: []string{pathNote}},
		"amqp://u:Zq@127.0.0.1:23114/team%40prod": {URL: "amqp://u:Zq@127.0.0.1:23114/team%40prod"},
		"amqp://u:Z@q@a/team":                     {URL: "amqp://u:Z%40q@a/team"},
	} {
		if got, err := Broker(text); err != nil || got.URL != want.URL || !slices.Equal(got.Notes, want.Notes) {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
}
