<?php
// Debian's packages and this loader stand in for Composer.

require_once 'Illuminate/autoload.php';

spl_autoload_register(function (string $class) {
    $file = dirname(__DIR__).'/'.lcfirst(strtr($class, '\\', '/')).'.php';
    if (is_file($file)) {
        require $file;
    }
});
