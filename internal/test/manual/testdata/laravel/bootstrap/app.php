<?php
// A small application in place of "laravel new", which would download packages.

use Illuminate\Contracts;
use Illuminate\Foundation;
use Illuminate\Support\Facades\Route;

require_once __DIR__.'/autoload.php';

$app = new Foundation\Application(dirname(__DIR__));
$app->singleton(Contracts\Debug\ExceptionHandler::class, Foundation\Exceptions\Handler::class);
$app->singleton(Contracts\Console\Kernel::class, fn ($app) => new class($app, $app['events']) extends Foundation\Console\Kernel {
    protected function commands()
    {
        require base_path('routes/console.php');
    }
});
$app->singleton(Contracts\Http\Kernel::class, fn ($app) => new class($app, $app['router']) extends Foundation\Http\Kernel {
    protected $middlewareGroups = ['web' => [Foundation\Http\Middleware\VerifyCsrfToken::class]];
});
$app->booted(fn () => Route::middleware('web')->group(base_path('routes/web.php')));

return $app;
