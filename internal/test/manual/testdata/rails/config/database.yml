development:
  url: <%= ENV["SHOP_URL"] %>
test:
  url: <%= ENV["SHOP_TEST_URL"] %>
