package mongodb

import ()
