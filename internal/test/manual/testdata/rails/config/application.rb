# A small application in place of "rails new", which would download gems.
require "rails"
require "active_record/railtie"
require "action_controller/railtie"
require "rails/test_unit/railtie"

module Shop
  class Application < Rails::Application
    config.load_defaults 6.1
    config.eager_load = false
    config.cache_classes = true
    config.secret_key_base = "test"
    # The page's setting goes here.
  end
end
