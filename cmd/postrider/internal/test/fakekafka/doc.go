// Package fakekafka tests the packages broker/kafka and consumer/kafka against kfake, a cluster in
// memory that can inject faults. Beside those packages, the tests would make the root module require
// kfake, which raises other modules in every application.
package fakekafka
