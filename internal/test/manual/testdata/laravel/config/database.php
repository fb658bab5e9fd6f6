<?php

return [
    'default' => 'pgsql',
    'migrations' => 'migrations',
    'connections' => ['pgsql' => [
        'url' => env(env('APP_ENV') === 'testing' ? 'SHOP_TEST_URL' : 'SHOP_URL'),
        'charset' => 'utf8',
        'schema' => 'public',
    ]],
];
