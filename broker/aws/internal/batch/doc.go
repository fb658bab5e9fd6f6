// Package batch sends events in batches without breaking the order of a key.
//
// # Why a batch holds one event of a key
//
// AWS answers for each entry of a batch by itself: the second of three can
// fail, and the third is stored all the same, also in a FIFO queue and in the same
// group. So no batch holds two events of a key, and the next event of a key is sent
// when the one before was accepted:
//
//	heads of all keys ──► ready ──► batches of many keys ──► service
//	                        ▲                                   │ an answer for each
//	                        └──── next event of the key ◄───────┘
//
// Many keys fill batches; a single key costs one request per event.
//
// # When a call stops
//
// A failed entry holds only its own key. A request that achieves nothing is not replaced by
// another until some request achieves something. So a service that throttles or fails
// everything gets at most Config.Requests requests from a call, whatever the call's size.
//
// # A batch that is refused as a whole
//
// AWS refuses a whole batch for one invalid entry, and does not always say which.
// Nothing of such a batch was stored, so each of its events is sent once more by
// itself: the guilty one is found and its neighbours pass.
package batch
